# The threads that renew and grant leases wait for neither a disk, the journal nor systemd, and read the network between status queries.
# lab-config: outage-budget "6s"
import re
import socket
from contextlib import ExitStack, contextmanager

import records
from fixtures.hiccups import REPLACE_PROGRAM
from fixtures.impairments import slow_voter_disk

QUERIES = 60
IDS = {name: message_id for message_id, name in records.names().items()}
SOCKETS = {"leased": "/run/hotspare/control.sock", "arbiter": "/run/hotspare-arbiter/control.sock"}
BLOCKING = re.compile(r"sync\(|/var/lib/|/etc/hotspare|/run/systemd/journal|org\.freedesktop")


def pid_of(daemon):
    return alpha.get_unit_property(f"hotspare-{daemon}.service", "MainPID")


@contextmanager
def main_thread_calls(daemon):
    """Yields a list that receives the system calls of the daemon's event loop on alpha."""
    calls = []
    pid = pid_of(daemon)
    alpha.succeed(f"rm -f /run/{daemon}.trace; systemd-run -q --collect --unit=trace-{daemon} strace -y -qq -s 100 -o /run/{daemon}.trace -p {pid}")
    alpha.wait_until_succeeds(f"grep -q epoll_ /run/{daemon}.trace")
    yield calls
    calls += alpha.succeed(f"systemctl stop trace-{daemon}; cat /run/{daemon}.trace").splitlines()


def await_renewals(count):
    """Waits until the lease page has changed that often. This needs no help from systemd."""
    page = "md5sum /run/hotspare/default.page"
    alpha.succeed(f'for _ in $(seq {count}); do old=$({page}); while [ "$old" = "$({page})" ]; do sleep 0.1; done; done', timeout=20)


start_all()
alpha.wait_for_unit("cluster-up.service")
beta.wait_until_succeeds("hotspare status")

with subtest("a vote and a refused reload cause no blocking call"):
    with main_thread_calls("leased") as client_calls, main_thread_calls("arbiter") as voter_calls:
        alpha.succeed("hotspare-lease hold jobs --timeout 20 -- true")
        alpha.succeed(f"cp /run/hotspare-config/active /root; sed -i 's/alpha/gamma/g; /^node .gamma/s/key=...../key=\"AAAA/' /run/hotspare-config/active; kill -HUP {pid_of('leased')}")
        alpha.wait_until_succeeds("journalctl -u hotspare-leased -p err | grep 'reload failed'")
        alpha.succeed("cp /root/active /run/hotspare-config; systemctl daemon-reload")
        await_renewals(1)
    t.assertEqual([call for call in client_calls + voter_calls if BLOCKING.search(call)], [])

for daemon, path in SOCKETS.items():
    with subtest(f"{daemon} polls its sockets between status queries"):
        pid = pid_of(daemon)
        with main_thread_calls(daemon) as calls, ExitStack() as stack:
            queries = [stack.enter_context(socket.socket(socket.AF_UNIX)) for _ in range(QUERIES)]
            alpha.succeed(f"kill -STOP {pid}")
            for query in queries:
                query.settimeout(10)
                query.connect(f"/proc/{alpha.leader}/root{path}")
                query.sendall(b'{"op":"status"}\n' if daemon == "leased" else b"")
            alpha.succeed(f"kill -CONT {pid}")
            for query in queries:
                t.assertIn(b'"groups"', query.recv(65536))
        replies = [run.count(r"\"cluster\"") for run in "".join(calls).split("epoll_")]
        t.assertGreaterEqual(sum(replies), QUERIES)
        t.assertLessEqual(max(replies), 2)

with subtest("voters renew while the register of another group waits for the disk"), slow_voter_disk(beta, 20_000), slow_voter_disk(witness, 20_000):
    await_renewals(1)
    alpha.fail("hotspare-lease hold jobs --timeout 2 -- true")
    await_renewals(2)

with subtest("the lease client is reconfigured and re-executes while systemd reloads and its notification queue is full"):
    pid = pid_of("leased")
    generator = "/etc/systemd/system-generators/slow"
    alpha.succeed("mkdir -p /etc/systemd/system-generators")
    alpha.copy_text(generator, "#!/bin/sh\ntouch $1/slow\nwhile [ -e $0 ]; do sleep 0.1; done\n")
    alpha.succeed(f"chmod +x {generator}; systemctl daemon-reload >/dev/null 2>&1 &")
    alpha.wait_for_file("/run/systemd/generator/slow")
    await_renewals(2)
    with t.assertRaises(BlockingIOError):
        for _ in range(10_000):
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sender:
                sender.sendto(b"STATUS=busy", f"/proc/{alpha.leader}/root/run/systemd/notify")
    alpha.succeed(f"kill -HUP {pid}")
    await_renewals(3)
    alpha.succeed(REPLACE_PROGRAM, f"kill -HUP {pid}")
    await_renewals(3)
    alpha.succeed(f"rm {generator}; systemctl daemon-reload")
    await_renewals(1)
    t.assertEqual(pid_of("leased"), pid)

late = " ".join(f"MESSAGE_ID={IDS[name]}" for name in ("LOST", "GATE_BEGIN_STOP"))
t.assertEqual(alpha.succeed(f"journalctl -q {late}"), "")
