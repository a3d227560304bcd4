# A hung server fails over without a probe, and only once. Slow servers stay, and a stuck check no longer passes.
# lab-config: outage-budget "8s"; boot-grace "60s"
# lab-unhealthy: a server still hangs, and a check is blocked
import shutil

from fixtures.unit_groups import add_group, observe

SERVER = """
import os, signal, socket, sys, time
mode, port = sys.argv[1], int(sys.argv[2])
if mode == "udp":
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind(("", port))
    while not os.path.exists("/run/hang"):
        server.recv(100)
    signal.pause()
server = socket.socket(fileno=3) if "LISTEN_FDS" in os.environ else socket.create_server(("", port))
time.sleep(30 if mode == "late" else 0)
while True:
    with server.accept()[0] as connection:
        if mode == "stuck" and os.path.exists("/run/hang"):
            signal.signal(signal.SIGTERM, signal.SIG_IGN)
            signal.pause()
        time.sleep(4 if mode == "slow" else 0)
        connection.sendall(socket.gethostname().encode())
"""
# While this holds a file lease, an exec of the program blocks as it does on a hung disk.
BLOCK_CHECK = """
import fcntl, os, signal
signal.signal(signal.SIGIO, signal.SIG_IGN)
fcntl.fcntl(os.open("/srv/check", os.O_RDONLY), fcntl.F_SETLEASE, fcntl.F_WRLCK)
signal.pause()
"""
NODES = (alpha, beta, witness)
NEVER = float("inf")


def service(mode, port, settings=""):
    return {"service": f"[Service]\nExecStart=python3 /srv/server.py {mode} {port}\nTimeoutStopSec=1h\n{settings}"}


def activated(mode, port):
    return {"socket": f"[Socket]\nListenStream={port}"} | service(mode, port)


def connect(address, *ports):
    client.succeed(*(f"nc -z {address} {port}" for port in ports))


for node in NODES:
    (node.root / "srv/server.py").write_text(SERVER)
    (node.root / "srv/block.py").write_text(BLOCK_CHECK)
    shutil.copy(node.root / "usr/bin/true", node.root / "srv/check")
add_group(NODES, "deadlock", service("stuck", 8001))
add_group(NODES, "activated", activated("stuck", 8002))
# Within its start timeout, a UDP server that does not read may still be loading.
add_group(NODES, "datagram", service("udp", 8003, "TimeoutStartSec=2s"))
add_group(NODES, "tolerated", service("stuck", 8004), 'on-hang "warn";')
add_group(NODES, "saturated", service("slow", 8005))
add_group(NODES, "late", activated("late", 8006))
add_group(NODES, "script", {"service": "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=setsid -f python3 /srv/server.py plain 8007"})
add_group(NODES, "checked", {"service": "[Service]\nExecStart=sleep infinity"}, 'check "exec" "/srv/check" timeout="2s";')
start_all()
alpha.wait_until_succeeds("hotspare status", timeout=90)
t.assertEqual(client.wait_until_succeeds("nc -d alpha 8005"), "alpha")

beta.succeed("systemctl kill -s STOP 'cluster-check*checked*'")
alpha.succeed("touch /run/hang; systemctl kill -s STOP nginx; pkill -f 'plain 800[7]'")
connect("alpha", 80, *[8001, 8002, 8004] * 2, 8006, *[8005] * 12)
client.succeed("bash -c 'echo > /dev/udp/alpha/8003; echo > /dev/udp/alpha/8003'")
seen = observe(alpha, 38)

with subtest("a hang is reported within 15 s, and fails over even if the server ignores SIGTERM"):
    for name in ("default", "deadlock", "activated", "datagram", "script"):
        t.assertLess(seen[name].first("DOWN"), 15, name)
        beta.wait_for_unit("nginx.service" if name == "default" else f"{name}.{'socket' if name == 'activated' else 'service'}", timeout=5)
    t.assertEqual(client.succeed("curl -sf -m 2 http://vip/who").strip(), "beta")

with subtest('with `on-hang "warn"`, it is a warning'):
    t.assertEqual((seen["tolerated"].moved, set(seen["tolerated"].verdicts.values())), (NEVER, {"OK"}))
    t.assertIn("tolerated.service hangs", alpha.execute("hotspare status -v")[1])

with subtest("a saturated server and a slow start stay"):
    t.assertEqual((seen["saturated"].moved, set(seen["saturated"].verdicts.values())), (NEVER, {"OK"}))
    t.assertEqual(client.succeed("nc -d alpha 8006"), "alpha")

with subtest("a check that has stopped answering is replaced"):
    beta.succeed("journalctl -u 'cluster-check*checked*' UNIT_RESULT=watchdog -o cat | grep .")
    beta.succeed("systemd-run -q -p Restart=on-failure python3 /srv/block.py")

with subtest("a hang that follows the group restarts the server in place"):
    beta.succeed("touch /run/hang")
    connect("beta", 8001, 8001)
    beta.wait_until_succeeds("journalctl -u hotspare-leased | grep 'also failed on the previous primary'")
    beta.succeed("rm /run/hang")
    beta.wait_until_succeeds("journalctl -u deadlock.service UNIT_RESULT=signal -o cat | grep .", timeout=15)
    client.wait_until_succeeds("nc -dw1 beta 8001 | grep -x beta", timeout=5)

with subtest("a check whose program cannot be loaded has failed meanwhile"):
    beta.succeed("journalctl -u hotspare-leased | grep 'checked: .*its file system does not respond'")
