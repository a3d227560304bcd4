# 100 groups (or up to MANY=199) start on one node without losing a lease. After a power failure, they all run on the other node
# within 2.2 times the sum of the lease and the time that systemd alone takes to start as many services.
import json
import os
import time
from statistics import median

import records
from machine import until
from nspawn import Nspawn

GROUPS = int(os.environ.get("MANY") or 100)
LIMIT = 2.2
SERVICE = "[Service]\nType=exec\nExecStart=sleep infinity\n"
UNITS = " ".join(f"s@{n}.service" for n in range(GROUPS))
MESSAGE_IDS = {name: message_id for message_id, name in records.names().items()}


def await_services(node: Nspawn) -> float:
    """Returns the monotonic time at which the last service started. It watches files, because queries would slow systemd down."""
    started = f"/proc/{node.leader}/root/run/systemd/units"
    until(lambda: sum(name.startswith("invocation:s@") for name in os.listdir(started)) == GROUPS or None, 60, pause=0.2)
    time.sleep(1)
    node.wait_until_succeeds(f"test $(systemctl list-units --state=running --no-legend 's@*' | wc -l) = {GROUPS}", timeout=20)
    return max(map(int, node.succeed(f"systemctl show -P ActiveEnterTimestampMonotonic {UNITS}").split())) / 1e6


def await_idle(node: Nspawn) -> None:
    node.wait_until_succeeds('for _ in 1 2 3; do sleep 1; test -z "$(systemctl list-jobs --no-legend)"; done', timeout=120)


def assert_no_lease_lost(node: Nspawn) -> None:
    matches = " ".join(f"MESSAGE_ID={MESSAGE_IDS[name]}" for name in ("LOST", "GATE_BEGIN_STOP", "GATE_KILL"))
    lines = node.succeed(f"journalctl -q -o short-monotonic {matches}").splitlines()
    assert not lines, f"{node.name} logged {len(lines)} late or lost leases, first: {lines[0]}"


def start_plain_units() -> float:
    """Returns how long the services take to start on a machine without groups."""
    began = time.monotonic()
    client.succeed("systemctl start plain.target")
    elapsed = await_services(client) - began
    client.succeed(f"systemctl stop plain.target {UNITS}")
    return elapsed


def count_work(node: Nspawn) -> dict[str, float]:
    return {
        "processes and threads": int(node.succeed("echo $$")),
        "jobs": int(node.succeed("systemctl show -P NInstalledJobs")),
        "ms of CPU time": int((node.cgroup / "cpu.stat").read_text().split()[1]) / 1000,
    }


start_all()
for node in machines:
    node.wait_for_unit("multi-user.target")
    node.copy_text("/etc/systemd/system/s@.service", SERVICE)
alpha.wait_for_unit("cluster-up.service")

with subtest("systemd starts plain units"):
    client.copy_text("/etc/systemd/system/plain.target", f"[Unit]\nWants={UNITS}\n")
    await_idle(beta)
    plain = median(start_plain_units() for _ in range(3))
    log.info(f"{GROUPS} plain units start in {plain:.2f} s")

with subtest("the groups start"):
    for node in (alpha, beta, witness):
        with (node.root / "etc/hotspare/cluster.kdl").open("a") as file:
            file.writelines(f'group "g{n}" {{ candidates "alpha" "beta"; unit "s@{n}.service"; }}\n' for n in range(GROUPS))
    for node in (beta, alpha):
        node.succeed("hotspare apply", timeout=120)
        await_idle(node)
        log.info(f"{node.name} has applied the configuration")
    witness.succeed("systemctl restart hotspare-arbiter hotspare-heartbeat")
    await_services(alpha)
    log.info("all groups run on alpha")

    # The status also grades the outage budget, which so many groups can exceed.
    status = "(hotspare status --json || true)"
    is_ready = 'all(.groups[] | select(.units != []); any(.candidates[]; .name == "beta" and .ready))'
    beta.wait_until_succeeds(f"sleep 1; {status} | jq -e '{is_ready}'", timeout=60)
    lease = json.loads(beta.succeed(status))["groups"][0]["lease_ms"] / 1000
    for node in (alpha, beta):
        await_idle(node)
        assert_no_lease_lost(node)

with subtest("the groups fail over"):
    client.succeed("systemd-run -q --unit=watcher -p Type=notify lab-client 192.0.2.100:80 --out /tmp/seen")
    before = count_work(beta)
    # The exit of several hundred processes would take CPU time from beta, which a power failure does not.
    began = time.monotonic()
    alpha.freeze()
    alpha.block()
    elapsed = await_services(beta) - began
    beta.wait_for_unit("cluster-up.service")
    log.info("each group took " + ", ".join(f"{(count - before[what]) / GROUPS:.1f} {what}" for what, count in count_work(beta).items()))

    alpha.crash()
    await_idle(beta)
    client.succeed("systemctl stop watcher")
    log.info(f"the outage of the default group's client was {json.loads(client.succeed('cat /tmp/seen'))['outage_ms'] / 1000:.2f} s")
    ratio = elapsed / (lease + plain)
    log.info(f"{GROUPS} groups failed over in {elapsed:.2f} s, {ratio:.2f} times the lease ({lease:.2f} s) plus the plain start ({plain:.2f} s)")
    assert_no_lease_lost(beta)

with subtest("the lease client reloads"):
    beta.succeed("systemctl kill -s HUP hotspare-leased")
    await_idle(beta)
    assert_no_lease_lost(beta)

assert ratio <= LIMIT, f"the failover took more than {LIMIT * (lease + plain):.2f} s"
