# An address that is added after systemd has queued the start of the group, and before the gate opens, is claimed too.
from fixtures.hiccups import protected

CONFIG = "/etc/hotspare/cluster.kdl"
ADDRESS = "192.0.2.110/24"
CLAIMED = f"{ADDRESS} on eth1: claimed"

delay = alpha.root / "etc/systemd/system/cluster-lease.service.d/delay.conf"
delay.parent.mkdir(parents=True, exist_ok=True)
delay.write_text("[Service]\nExecStartPre=/bin/sh -c 'while test -e /run/wait; do sleep 0.1; done'\n")
start_all()
protected(alpha, beta)
for node in (beta, alpha):
    node.succeed("systemctl stop cluster-primary.target cluster-standby.target")
# The target stops before the gate does, and a start would cancel the gate's pending stop.
alpha.wait_until_fails("systemctl is-active cluster-lease || systemctl list-jobs | grep cluster-lease")
alpha.succeed("touch /run/wait", "systemctl start --no-block cluster-primary.target")
alpha.wait_until_succeeds("systemctl show -P ActiveState cluster-lease | grep -x activating")

text = alpha.succeed(f"cat {CONFIG}")
end = text.index("\n}", text.index('group "default"')) + 1
for node in (witness, beta, alpha):
    node.copy_text(CONFIG, f'{text[:end]}    address "{ADDRESS}" interface="eth1"\n{text[end:]}')
    node.succeed("hotspare apply")
alpha.succeed("rm /run/wait")
alpha.wait_for_unit("cluster-primary.target")

alpha.wait_until_succeeds(f"journalctl -b -o cat | grep -F '{CLAIMED}'")
beta.succeed("systemctl start cluster-standby.target")
alpha.succeed("hotspare status --wait 60s", timeout=90)
# The start itself has missed the address.
journal = alpha.succeed("journalctl -b -o cat")
t.assertLess(journal.rindex("everything is up"), journal.index(CLAIMED))
