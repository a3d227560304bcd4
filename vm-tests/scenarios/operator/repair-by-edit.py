# A push that removes a failing unit repairs the group, also on the only candidate that is left.
# lab-packages: openssh-server
# lab-config: outage-budget "6s"; unit "extra.service"
# lab-slow: yes
# lab-unhealthy: alpha stays off
from fixtures.hiccups import protected
from packages import logins

CONFIG = "/etc/hotspare/cluster.kdl"
for node in (alpha, beta):
    (node.root / "etc/systemd/system/extra.service").write_text("[Service]\nExecStart=sh -c 'test ! -e /run/broken && exec sleep infinity'\n")
start_all()
logins(alpha, beta, witness)
protected(alpha, beta)

beta.succeed("touch /run/broken")
alpha.crash()
beta.wait_until_succeeds("(hotspare status || true) | grep 'extra.service failed on beta'")
beta.succeed(f"sed -i /extra.service/d {CONFIG}")
t.assertEqual(beta.execute("hotspare push", timeout=150)[0], 75)
beta.wait_until_succeeds("(hotspare status || true) | grep '^DEGRADED no standby'", timeout=20)
t.assertNotIn("extra.service", beta.execute("hotspare status; systemctl --failed")[1])
client.succeed("curl -sf -m 2 vip/who | grep -x beta")
