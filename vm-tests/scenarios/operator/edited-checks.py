# Checks, uplinks and standby units follow an edit on both candidates, and the group stays where it is.
# lab-packages: openssh-server
# lab-config: outage-budget "6s"
# lab-slow: yes
from fixtures.convergence import invocations
from fixtures.hiccups import protected
from packages import logins

CONFIG = "/etc/hotspare/cluster.kdl"
for node in (alpha, beta):
    (node.root / "etc/systemd/system/spare@.service").write_text("[Service]\nExecStart=sleep infinity\n")
start_all()
logins(alpha, beta, witness)
protected(alpha, beta)
original = alpha.succeed(f"cat {CONFIG}")
gate = invocations(alpha, "cluster-lease.service", "nginx.service")


def edit(lines):
    alpha.copy_text(CONFIG, original.replace('unit "nginx.service"', f'unit "nginx.service"; {lines}'))


for host, port, unit in (("127.0.0.1", "192.0.2.4:22", "spare@a"), ("192.0.2.4", "127.0.0.1:22", "spare@b")):
    with subtest(f"the lines for {unit} take effect"):
        edit(f'uplink "ping" "{host}"; check "tcp" "{port}"; standby-unit "{unit}.service"')
        alpha.succeed("hotspare push", timeout=120)
        for node in (alpha, beta):
            node.wait_until_succeeds(f"pgrep -a hotspare-probe | grep 'ping {host}' && pgrep -a hotspare-probe | grep 'tcp {port}'", timeout=5)
        beta.wait_until_succeeds(f"systemctl is-active {unit}", timeout=5)
        alpha.fail(f"systemctl is-active {unit}")
        alpha.succeed("hotspare status --wait 20s")
beta.fail("systemctl is-active spare@a")

with subtest("an uplink that does not answer is refused, and its removal moves nothing"):
    edit('uplink "ping" "192.0.2.253"')
    t.assertIn("new check 192.0.2.253 fails", alpha.fail("hotspare push"))
    alpha.succeed("hotspare push --force", timeout=120)
    alpha.wait_until_fails("hotspare status", timeout=30)
    edit("")
    alpha.succeed("hotspare push", timeout=120)
    for node in (alpha, beta):
        node.wait_until_fails("pgrep hotspare-probe", timeout=5)
    alpha.succeed("sleep 20; hotspare status --wait 20s")
    for node in (alpha, beta):
        t.assertEqual(node.succeed("systemctl --failed --quiet"), "")
t.assertEqual(invocations(alpha, "cluster-lease.service", "nginx.service"), gate)
