# After `force --lost`, one command restores a reinstalled node and its vote without a restart of the service.
# lab-packages: openssh-server openssh-client sudo polkitd
# lab-config: outage-budget "12s"
# lab-slow: yes
from packages import logins

start_all()
logins(alpha, beta, witness)
alpha.wait_until_succeeds("hotspare status", 120)
witness.crash()
beta.succeed("""echo '{"op":"leave","keep":[]}' | hotspare node; rm /etc/hotspare/node.key""")
beta.fail("test -e /etc/hotspare/cluster.kdl")
alpha.wait_until_succeeds("hotspare force --lost beta --lost witness --reason 'fire in room 2'", 60)
alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'epoch 42949672'", 60)
alpha.wait_for_unit("cluster-up.service")
pid = alpha.get_unit_property("nginx.service", "MainPID")

assert "beta is a voter again" in alpha.succeed("hotspare replace-node beta", timeout=240)

for node in (alpha, beta):
    node.wait_until_succeeds("(hotspare status -v || true) | grep 'votes  *alpha, beta (quorum'", 30)
alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'", 30)
t.assertEqual(alpha.get_unit_property("nginx.service", "MainPID"), pid)
alpha.succeed("hotspare switchover")
