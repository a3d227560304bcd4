# The commands that status prints lead back to OK after two of three nodes have failed, and after they are gone for good.
# One command restores each reinstalled node and its vote without a restart of the service.
# lab-packages: openssh-server openssh-client sudo polkitd
# lab-config: outage-budget "12s"
# lab-slow: yes
from fixtures.advice import follow, wait_for_action
from packages import logins

start_all()
logins(alpha, beta, witness)
alpha.wait_until_succeeds("hotspare status", timeout=90)

with subtest("two nodes fail and return"):
    for node in (beta, witness):
        node.crash()
    wait_for_action(alpha, "check the power and network of beta and witness")
    for node in (beta, witness):
        node.start()
        node.wait_for_unit("ssh.service")
    alpha.succeed("ip neigh flush all")
    alpha.wait_until_succeeds("hotspare status", timeout=90)

with subtest("two nodes are gone for good"):
    witness.succeed("systemctl stop hotspare-leased hotspare-arbiter hotspare-heartbeat")
    witness.succeed("rm -rf /etc/hotspare/* /var/lib/hotspare/* /var/lib/hotspare-arbiter/* /var/lib/hotspare-keep/*; sync -f /etc")
    witness.crash()
    beta.succeed("""echo '{"recipient":{},"op":"leave","keep":[]}' | hotspare node; rm /etc/hotspare/node.key; sync -f /etc""")
    beta.fail("test -e /etc/hotspare/cluster.kdl")
    beta.crash()
    follow(alpha, "if beta and witness are gone for good")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'epoch 42949672'", timeout=60)
    alpha.wait_for_unit("cluster-up.service")
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who", timeout=60)

for node, voters in ((beta, "alpha, beta"), (witness, "alpha, beta, witness")):
    with subtest(f"{node.name} is reinstalled"):
        pid = alpha.get_unit_property("nginx.service", "MainPID")
        node.start()
        node.wait_for_unit("ssh.service")
        for candidate in (alpha, beta):
            candidate.succeed("ip neigh flush all")  # a container gets new hardware addresses at each start
        t.assertIn(f"{node.name} is a voter again", follow(alpha, f"reinstall {node.name}"))
        for candidate in (alpha, beta):
            candidate.wait_until_succeeds(f"(hotspare status -v || true) | grep 'votes  *{voters} (quorum'")
        alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")
        t.assertEqual(alpha.get_unit_property("nginx.service", "MainPID"), pid)
        alpha.succeed("hotspare switchover")
        beta.wait_until_succeeds("(hotspare status -v || true) | grep 'alpha (ready)'")
        beta.succeed("hotspare switchover")

with subtest("the new nodes take over"):
    alpha.wait_until_succeeds("hotspare status", timeout=90)
    alpha.crash()
    beta.wait_for_unit("cluster-up.service", timeout=60)
