# A node keeps its addresses until its groups have stopped and its vote is no longer needed, even if the units that
# configure them do not precede network.target, as on NixOS.
# lab-config: unit "slow.service"; outage-budget "4s"; boot-grace "2s"
from fixtures.hiccups import protected
from fixtures.shutdown import install_slow_service, power_off

for node in (alpha, beta, witness):
    for unit, address, order in (
        ("network-addresses-eth1.service", f"192.0.2.{node.number}/24 dev eth1", "After=network-pre.target"),
        ("dhcpcd.service", f"198.51.100.{node.number}/24 dev eth2", "Wants=network.target\nBefore=network-online.target"),
    ):
        service = f"Type=oneshot\nRemainAfterExit=yes\nExecStart=true\nExecStop=ip addr del {address}"
        (node.root / "etc/systemd/system" / unit).write_text(f"[Unit]\n{order}\n[Service]\n{service}\n")
        (node.root / "etc/systemd/system/multi-user.target.wants" / unit).symlink_to(f"../{unit}")
for node in (alpha, beta):
    install_slow_service(node, "/srv")
start_all()

with subtest("the primary keeps serving while both others reboot"):
    primary, standby = protected(alpha, beta)
    pid = primary.get_unit_property("slow", "MainPID")
    power_off(standby, witness)
    primary.wait_until_succeeds("(hotspare status --json || true) | jq -e '[.groups[0].voters[] | select(.answering)] | length == 1'")
    witness.start()
    standby.start()
    protected(alpha, beta)
    t.assertEqual(primary.get_unit_property("slow", "MainPID"), pid)

with subtest("a service whose stop outlasts the lease finishes it"):
    primary.succeed("rm -f /srv/state; echo 6 > /run/stop-seconds")
    power_off(primary)
    t.assertTrue((primary.root / "srv/state").exists(), "the service was killed")
    standby.wait_for_unit("cluster-up.service")
    primary.start()
    protected(alpha, beta)
