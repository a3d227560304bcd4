# A unit that has been gated does not start without its group or without hotspare, until it is released.
# lab-config: outage-budget "12s"
# lab-slow: yes
# lab-unhealthy: hotspare is removed from beta
from cluster import REPO

FILE = "/etc/hotspare/cluster.kdl"
UNITS = "/etc/systemd/system"
BLOCK = UNITS + ".control/{}.service.d/50-hotspare-removed.conf"
SERVICE = "[Service]\nExecStart=sleep infinity\n"
RELOAD = "systemctl daemon-reload"


def starts(node, unit):
    node.succeed(f"systemctl start {unit}")
    return node.get_unit_property(f"{unit}.service", "ActiveState") == "active"


base = (alpha.root / FILE[1:]).read_text()
for node in (alpha, beta, witness):
    (node.root / FILE[1:]).write_text(base + 'group "app" { candidates "alpha" "beta"; unit "app.service"; outage-budget "12s"; }\n')
    for name, text in {"app": "[Unit]\nRequires=helper.service\n", "helper": "", "former": ""}.items():
        (node.root / UNITS[1:] / f"{name}.service").write_text(text + SERVICE)
    node.start()
alpha.wait_until_succeeds("hotspare status", timeout=120)

with subtest("a private dependency that gains another user is released"):
    beta.wait_for_file(BLOCK.format("helper"))
    beta.succeed("systemctl add-wants former.service helper.service")
    beta.wait_until_succeeds("systemctl start helper; systemctl is-active helper")

with subtest("a former name of a gated unit does not block it"):
    beta.succeed(f"ln -s app.service {UNITS}/alias.service; install -D {BLOCK.format('app')} {BLOCK.format('alias')}", RELOAD)
    beta.wait_until_fails(f"test -e {BLOCK.format('alias')}")

with subtest("the unit of a deleted group starts only where it is released"):
    for node in (beta, alpha):
        node.succeed("systemctl stop cluster-primary@app.target cluster-standby@app.target")
        node.wait_until_fails("test -e /run/hotspare-gate/app.kdl")
    for node in (beta, alpha):
        node.copy_text(FILE, base)
        t.assertIn(f"rm {BLOCK.format('app')}", node.succeed("hotspare apply"))
        t.assertFalse(starts(node, "app"))
    t.assertNotIn("is blocked", alpha.execute("hotspare doctor")[1])
    alpha.succeed("systemctl add-wants multi-user.target app.service")
    t.assertIn("the enabled unit app.service is blocked", alpha.execute("hotspare doctor")[1])
    alpha.succeed(f"rm {BLOCK.format('*')}", RELOAD)
    t.assertTrue(starts(alpha, "app"))
    alpha.wait_for_file(BLOCK.format("nginx"))

with subtest("a purge keeps the administrator's files, and nothing starts at the next boot"):
    beta.copy_text("/root/postrm", (REPO / "packaging/deb/core.postrm").read_text())
    beta.succeed("systemctl stop 'hotspare*'; touch /etc/hotspare/data.key; sh /root/postrm purge")
    t.assertEqual(beta.succeed("ls -A /etc/hotspare").split(), ["data.key"])
    beta.succeed("rm -r /usr/lib/systemd/system{,-generators}/hotspare* /usr/bin/hotspare*")
    beta.crash()
    beta.start()
    t.assertEqual([starts(beta, "nginx"), starts(beta, "app")], [False, False])
