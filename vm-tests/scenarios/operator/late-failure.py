# A new unit that gives up some time after its start is undone on every node, and causes no failover.
# lab-packages: openssh-server
# lab-slow: yes
from fixtures.convergence import invocations, wait_until_settled
from packages import logins

CONFIG, ACTIVE = "/etc/hotspare/cluster.kdl", "/run/hotspare-config/active"
NODES = (alpha, beta, witness)
GOOD = (alpha.root / CONFIG[1:]).read_text()
UNITS = {
    "late": "ExecStart=/bin/sh -c 'sleep 15; exit 1'",
    "looping": "ExecStart=/bin/sh -c 'sleep 2; exit 1'\nRestart=always\nRestartSec=1",
    "sound": "ExecStart=/usr/bin/sleep infinity",
}


def add(unit, *nodes):
    for node in nodes:
        node.copy_text(CONFIG, GOOD.replace('unit "nginx.service"', f'unit "nginx.service"; unit "{unit}.service"'))


def assert_undone(unit):
    for node in NODES:
        node.wait_until_succeeds(f"! grep {unit} {ACTIVE}", timeout=60)
        node.wait_until_succeeds(f"(hotspare status -v || true) | grep 'does not work on alpha: {unit}.service has failed'", timeout=20)
    for node in NODES:
        node.copy_text(CONFIG, GOOD)
    beta.succeed("hotspare status --wait 40s")
    t.assertEqual(invocations(alpha, "nginx.service"), nginx)


for node in (alpha, beta):
    for name, lines in UNITS.items():
        (node.root / f"etc/systemd/system/{name}.service").write_text(f"[Service]\n{lines}\n")
start_all()
logins(*NODES)
alpha.succeed("hotspare status --wait 60s", timeout=90)
wait_until_settled(alpha, beta)
nginx = invocations(alpha, "nginx.service")

with subtest("without SSH, the witness follows the undo too"):
    add("late", *NODES)
    for node in NODES:
        node.succeed("hotspare apply")
    assert_undone("late")

with subtest("push awaits the undo of a crash loop"):
    add("looping", beta)
    t.assertIn("the change was undone", beta.fail("hotspare push 2>&1", timeout=120))
    for node in NODES:
        node.copy_text(CONFIG, GOOD)
    beta.succeed("hotspare status --wait 40s")
    t.assertEqual(invocations(alpha, "nginx.service"), nginx)

with subtest("killing a new unit to try a failover keeps the change"):
    add("sound", beta)
    beta.succeed("hotspare push", timeout=120)
    log.info(alpha.succeed("hotspare status -v"))
    alpha.succeed("hotspare status --wait 10s", "systemctl kill -s KILL sound")
    beta.wait_for_unit("sound.service")
    for node in NODES:
        node.succeed(f"grep sound {ACTIVE}")
