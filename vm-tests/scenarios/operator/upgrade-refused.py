# The packages and `hotspare install` refuse, and change nothing, while a daemon, a peer or a gate is too old. Each named way leads to an upgrade without a failover.
# lab-stock: trixie
# lab-release: 0.6.0 0.7.0
# lab-slow: yes
from fixtures.upgrade import assert_refused, released_packages
from manual_pair import epoch
from packages import build, install, logins

NAMES = "hotspare_*.deb ./hotspare-monitor_*.deb ./hotspare-volumes_*.deb"
nodes = (beta, witness, alpha)
new = build("1.0")

start_all()
logins(*nodes)
for node in nodes:
    install(node, released_packages("0.6.0"), NAMES)
alpha.succeed("hotspare setup alpha beta witness --address 192.0.2.100/24 --outage-budget 10s --unit nginx.service", timeout=180)
alpha.wait_until_succeeds("hotspare status")

with subtest("a running node refuses"):
    for node in (alpha, witness):
        assert_refused(node, new, NAMES, "Upgrade with a full stop")
    beta.copy_from_host(str(next(new.glob("hotspare_*.deb"))), "/root/core")
    t.assertIn("nothing was installed", beta.fail("dpkg-deb -x /root/core /root/new; /root/new/usr/bin/hotspare install 2>&1"))
    beta.succeed("test -z \"$(dpkg --verify hotspare | grep /usr/bin)\"", "hotspare status")

with subtest("a node of the latest release refuses while its peers are older"):
    install(beta, released_packages("0.7.0"), NAMES)
    beta.wait_until_succeeds("(hotspare status || true) | grep 'different versions'")
    assert_refused(beta, new, NAMES, "the nodes run different versions")

with subtest("the primary refuses until its gate has restarted"):
    for node in (witness, alpha):
        install(node, released_packages("0.7.0"), NAMES)
    alpha.wait_until_succeeds("hotspare status")
    assert_refused(alpha, new, NAMES, "hotspare out")
    t.assertEqual(epoch(alpha), 1)
    alpha.succeed("hotspare out", "hotspare back", timeout=120)
    beta.wait_until_succeeds("hotspare status")

with subtest("the packages then upgrade every node without a failover"):
    before = (epoch(beta), beta.get_unit_property("nginx.service", "InvocationID"))
    for node in nodes:
        install(node, new, NAMES)
        beta.wait_until_succeeds("hotspare status")
    t.assertEqual((epoch(beta), beta.get_unit_property("nginx.service", "InvocationID")), before)
