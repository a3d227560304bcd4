# Status shows an interrupted `add-node` or `remove-node`, also after a reboot, until it is repeated or dismissed.
# lab-packages: openssh-server openssh-client sudo polkitd
# lab-spares: cloud
# lab-config: outage-budget "8s"
# lab-slow: yes
from data_site import interrupt, run
from packages import logins

ADD = "hotspare add-node cloud"
REMOVE = "hotspare remove-node cloud"


def assert_shown(command, expected):
    for node in (alpha, beta, witness):
        status = node.execute("hotspare status")[1]
        t.assertEqual(f"`{command}`" in status, expected, status)


def kill_after_first_node(command):
    interrupt(alpha, command, "alpha: applied")
    for node in (alpha, beta, witness, cloud):
        node.wait_until_fails("pgrep -f '^(/usr/bin/)?hotspare node'")


start_all()
logins(alpha, beta, witness, cloud)
alpha.wait_until_succeeds("hotspare status", 60)

with subtest("add-node continues after a reboot"):
    kill_after_first_node(ADD)
    beta.reboot()
    beta.wait_for_unit("multi-user.target")
    assert_shown(ADD, True)
    run(alpha, ADD)
    assert_shown(ADD, False)
    cloud.succeed("systemctl is-active hotspare-leased")

with subtest("remove-node continues"):
    alpha.wait_until_succeeds("hotspare status", 60)
    kill_after_first_node(REMOVE)
    assert_shown(REMOVE, True)
    run(alpha, REMOVE)
    assert_shown(REMOVE, False)
    witness.fail("grep cloud /etc/hotspare/cluster.kdl")

with subtest("the warning is dismissed on all nodes"):
    kill_after_first_node(ADD)
    assert_shown(ADD, True)
    run(witness, "hotspare dismiss")
    assert_shown(ADD, False)
