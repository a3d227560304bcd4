# Stopping our daemons one by one, in any order, hands the group over cleanly. Restarting them moves nothing.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "slow.service"; outage-budget "4s"; hold-down "1s"; moves-per-hour 0
# lab-slow: yes
from itertools import permutations

from fixtures.hiccups import protected

DAEMONS = ("hotspare-leased", "hotspare-replicate@data", "hotspare-arbiter")
# The stop outlasts the lease and the engine's own stop timeout.
STOP = "sleep $$(cat /run/delay); hotspare-replicate status data && touch /run/finished"
for node in (alpha, beta):
    (node.root / "etc/systemd/system/slow.service").write_text(f"[Service]\nExecStart=sleep infinity\nExecStop=sh -c '{STOP}'\n")
start_all()
for node, flag in ((alpha, "--first"), (beta, "")):
    node.succeed(f"systemctl stop {DAEMONS[1]}; truncate -s 16M /var/lib/data.img; hotspare-replicate create data {flag}; systemctl start {DAEMONS[1]}")

primary, standby = protected(alpha, beta)
gate = primary.get_unit_property("cluster-lease", "InvocationID")
primary.succeed(*(f"systemctl restart {daemon}" for daemon in DAEMONS))
primary.succeed("hotspare pause", *(f"systemctl stop {daemon}; systemctl start {daemon}; sleep 2" for daemon in DAEMONS), "hotspare resume")
protected(alpha, beta)
t.assertEqual(primary.get_unit_property("cluster-lease", "InvocationID"), gate)

for order, delay in zip(permutations(DAEMONS), (5, 1, 12, 1, 1, 1), strict=True):
    with subtest(" ".join(order)):
        primary, standby = protected(alpha, beta)
        primary.succeed(f"echo {delay} > /run/delay", *(f"systemctl stop --no-block {daemon}; sleep 0.1" for daemon in order))
        standby.wait_for_unit("cluster-up.service", timeout=40)
        primary.wait_until_fails("systemctl list-jobs | grep hotspare")
        primary.succeed("rm /run/finished", f"systemctl start {' '.join(order)}")
        primary.fail("journalctl -u cluster-lease | grep 'lease expired'")
