# A sandboxed service sees the group's host name and addresses from its first command on, on every node.
# lab-config: outage-budget "8s"; hostname "alpha"; address-order "first"; unit "app.service"
# lab-slow: yes
APP = """[Service]
Type=notify
NotifyAccess=all
DynamicUser=yes
CapabilityBoundingSet=
RestrictNamespaces=yes
SystemCallFilter=@system-service
ExecStartPre=+/bin/sh -c 'hostname > /run/privileged'
ExecStart=@/bin/sh renamed /usr/local/lib/app "two words"
ExecStop=/bin/sh /usr/local/lib/report stop
"""
REPORT = """echo "$1:" $(hostname; cat /etc/hostname; hostname -i; printenv USER; ip -o addr show to 192.0.2.100 | wc -l)\n"""


def check(node):
    node.wait_for_unit("cluster-up.service", timeout=120)
    node.wait_until_succeeds("journalctl -t sh -o cat | grep -x 'two words: alpha alpha 127.0.1.1 app 1'")
    node.succeed("grep -x alpha /run/privileged", "grep -z '^renamed$' /proc/$(systemctl show -P MainPID app)/cmdline")
    t.assertEqual(node.succeed("hostname"), f"{node.name}\n")
    t.assertEqual(witness.succeed("curl -sf -m 10 http://vip/who"), "alpha\n")


for node in (alpha, beta):
    (node.root / "etc/systemd/system/app.service").write_text(APP)
    (node.root / "usr/local/lib/report").write_text(REPORT)
    (node.root / "usr/local/lib/app").write_text(REPORT + "systemd-notify --ready; sleep infinity; true\n")
start_all()
alpha.wait_until_succeeds("hotspare status", timeout=120)
alpha.succeed("hotspare switchover --to alpha", timeout=120)
check(alpha)

with subtest("the start check still tests the service's own command"):
    beta.succeed("hotspare doctor --start", "echo nonsense > /etc/nginx/conf.d/broken.conf")
    t.assertIn("broken.conf", beta.fail("hotspare doctor --start"))
    beta.succeed("rm /etc/nginx/conf.d/broken.conf", "hotspare doctor --start")

with subtest("the identity follows a switchover, and lasts until the service has stopped"):
    alpha.succeed("hotspare switchover --to beta", timeout=120)
    check(beta)
    alpha.succeed("journalctl -t sh -o cat | grep -x 'stop: alpha alpha 127.0.1.1 app 1'")
    alpha.wait_until_fails("systemctl is-active hotspare-hostname@default")
    beta.succeed("systemctl daemon-reload", "systemctl reload nginx", "systemctl restart app")
    t.assertIn("does not belong to the group", beta.fail("hotspare hostname exec default -- true 2>&1"))
    check(beta)

with subtest("and a power cut"):
    alpha.wait_until_succeeds("hotspare status", timeout=120)
    alpha.succeed("rm /run/privileged")
    beta.crash()
    alpha.wait_until_succeeds("systemctl is-active cluster-up.service", timeout=120)
    check(alpha)
