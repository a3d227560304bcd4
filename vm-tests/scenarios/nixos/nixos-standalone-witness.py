# Two NixOS nodes fail over with the vote of a standalone witness, which is configured as docs/nixos.md describes.
# lab-slow: yes
import false_alarms
from fixtures.nixos_steps import HOSTNAME_PAGE, LONG_LEASE, wait_until_healthy

systems = testbed.store.build_documented_flake(testbed.generate_keys(), [HOSTNAME_PAGE, LONG_LEASE])
del systems["witness"]
testbed.install(systems)
root = testbed.machines["witness"].root
(root / "usr/bin/lab-witness").replace(root / "usr/bin/hotspare")
start_all()

witness.copy_text("/etc/hotspare/cluster.kdl", alpha.succeed("cat /etc/hotspare/cluster.kdl"))
witness.succeed("setsid -f hotspare witness >>/var/log/witness.log 2>&1")
wait_until_healthy(alpha)
false_alarms.assert_none([testbed.machines[name] for name in systems])

alpha.crash()
client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x beta")
