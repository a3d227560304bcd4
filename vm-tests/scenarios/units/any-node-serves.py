# If a fresh start on any node would serve, the group serves again without a command, and healthy units do not keep moving.
# lab-config: outage-budget "8s"
# lab-unhealthy: several services cannot start on beta
import time

from fixtures.unit_groups import add_group

SERVER = """
import os, signal, socket, sys
name, port = sys.argv[1], int(sys.argv[2])
def has(flag):
    return os.path.exists(f"/run/{name}.{flag}")
assert not has("broken") and not (name == "edited" and "typo" in open("/etc/edited.conf").read())
never_connected = has("outage")
server = socket.create_server(("", port))
while True:
    with server.accept()[0] as connection:
        if has("hang"):
            signal.pause()
        try:
            connection.recv(1000)
            connection.sendall(b"HTTP/1.0 %d X\\r\\n\\r\\n" % (503 if never_connected or has("outage") else 200))
        except OSError:
            pass
"""
NODES = (alpha, beta, witness)
PORTS = {name: 8001 + n for n, name in enumerate(("killed", "hidden", "front", "typo", "minor", "healthy", "backend", "edited", "beside"))}
GROUPS = {
    "killed": "",
    "hidden": f'unit "front.service"; probe "http" "http://127.0.0.1:{PORTS["front"]}/" timeout="3s";',
    "typo": "",
    "minor": 'unit "healthy.service";',
    "edited": 'unit "beside.service";',
    "backend": f'busy-timeout "20s"; probe "http" "http://127.0.0.1:{PORTS["backend"]}/" interval="1s" timeout="3s";',
}


def service(name):
    return f"[Service]\nExecStart=python3 -S /srv/server.py {name} {PORTS[name]}\nTimeoutStartSec=20\n"


def serves(name, node, by):
    client.wait_until_succeeds(f"curl -sf -m 1 http://{node.name}:{PORTS[name]}/", timeout=max(by - time.monotonic(), 1))


def epoch(name):
    return int(alpha.succeed(f"hotspare status --json | jq '.groups[] | select(.name == \"{name}\") | .epoch'"))


for node in NODES:
    (node.root / "srv/server.py").write_text(SERVER)
    (node.root / "etc/edited.conf").write_text("")
    for name in ("front", "healthy", "beside"):
        (node.root / f"etc/systemd/system/{name}.service").write_text(service(name))
for name, settings in GROUPS.items():
    add_group(NODES, name, {"service": service(name)}, settings)
start_all()
alpha.wait_until_succeeds("hotspare status", timeout=90)
for name in PORTS:
    serves(name, alpha, by=time.monotonic() + 20)

beta.succeed("touch /run/{killed,typo,minor}.broken /run/backend.outage")
alpha.succeed("touch /run/{typo,minor}.broken /run/backend.outage /run/hidden.hang")
for node in (alpha, beta):
    node.succeed("echo typo > /etc/edited.conf")
alpha.succeed("systemctl kill --kill-whom=main -s KILL killed; systemctl restart typo minor edited")
client.succeed(*[f"nc -z alpha {PORTS['hidden']}"] * 2)
began = time.monotonic()

with subtest("after one crash, the group returns from a standby on which it cannot start"):
    beta.wait_until_succeeds("journalctl -u killed.service UNIT_RESULT=exit-code -o cat | grep .")
    serves("killed", alpha, by=began + 30)

with subtest("status says what is tried next, and when"):
    log.info(alpha.wait_until_succeeds("(! hotspare status) > /run/status; grep -qE 'typo.* moves to alpha in [0-9]+ s' /run/status; cat /run/status"))
    alpha.succeed("rm /run/typo.broken")
    beta.wait_until_succeeds("journalctl -u edited.service UNIT_RESULT=exit-code -o cat | grep .")
    alpha.succeed("echo corrected > /etc/edited.conf")
    repaired = time.monotonic()

with subtest("a service that started during a backend's outage gets a fresh start"):
    client.wait_until_succeeds(f"curl -si -m 1 http://beta:{PORTS['backend']}/ | grep 503")
    for node in (alpha, beta):
        node.succeed("rm /run/backend.outage")
    serves("backend", alpha, by=time.monotonic() + 40)

with subtest("another member's probe does not hide a hang"):
    serves("hidden", beta, by=began + 45)

with subtest("while nothing serves, a repair on the standby has its effect within a minute"):
    serves("typo", alpha, by=repaired + 60)

with subtest("so does an edit of the service's files there, even beside a healthy member"):
    serves("edited", alpha, by=repaired + 60)

with subtest("a former primary keeps no failed unit"):
    beta.wait_until_fails("systemctl is-failed killed")

with subtest("a healthy member has stayed meanwhile, and moves once the unit is restarted on the repaired node"):
    t.assertEqual(epoch("minor"), 2)
    alpha.succeed("rm /run/minor.broken; systemctl restart minor")
    serves("minor", alpha, by=time.monotonic() + 15)
    t.assertEqual([epoch(name) for name in GROUPS], [3, 2, 3, 3, 3, 3])
