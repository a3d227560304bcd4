# A deployment that stops halfway, is rolled back or meets a power cut leaves one active node and all the data, and never an older service on newer data.
# lab-packages: libnbd-bin fuse3 e2fsprogs procps rsync
# lab-slow: yes
from fixtures.convergence import assert_nothing_lost, group_status, invocations, notices, wait_for
from fixtures.nixos_edits import Site

site = Site(testbed, alpha, beta, witness, client)
plain, local = frozenset(), frozenset({"local-forum"})
wiki = frozenset({"data", "wiki"})
upgraded, both = wiki | {"upgrade"}, wiki | {"forum"}
site.start(plain)


def reports(node, text):
    wait_for(text, lambda: any(text in it for it in notices(node)), node)


def is_served_by(node):
    client.wait_until_succeeds(f"curl -sf -m 1 http://vip/who | grep -x {node.name}", timeout=40)


def cut_power(node):
    node.succeed("sync /var/log/acknowledged/* || true")
    node.crash()


with subtest("a rollback is free while the first volume waits for the standby"):
    site.switch(wiki, alpha, witness)
    reports(alpha, "deployed to beta")
    site.switch(plain, alpha, witness)
    site.wait_until_in_effect(30)

with subtest("a switch that the primary cannot run is undone on both candidates"):
    before = invocations(alpha, "cluster-lease.service", "nginx.service", "cluster-address-1.service")
    client.succeed("ip address add 192.0.2.101/24 dev eth1")
    site.switch(frozenset({"address"}), beta, witness, alpha)
    for node in (alpha, beta):
        node.wait_until_succeeds("(hotspare status || true) | grep 'does not work on alpha: 192.0.2.101/24: another host'")
        node.fail("grep 192.0.2.101 /run/hotspare-config/active")
    client.succeed("ip address del 192.0.2.101/24 dev eth1")
    site.switch(plain, alpha, beta, witness)
    site.wait_until_in_effect(30)
    t.assertEqual(invocations(alpha, "cluster-lease.service", "nginx.service", "cluster-address-1.service"), before)

with subtest("a standby that has switched first takes over without the additions, and the cluster then converges"):
    site.switch(wiki, beta, witness)
    cut_power(alpha)
    is_served_by(beta)
    reports(beta, "waits for alpha")
    alpha.start()
    reports(beta, "deployed to alpha")
    site.switch(wiki, alpha)
    site.features = wiki
    site.wait_until_in_effect(40)

with subtest("a standby that is behind does not take over, even after a reboot"):
    site.switch(upgraded, beta)
    reports(beta, "wiki 1.9 is older than its data (1.10)")
    cut_power(beta)
    alpha.succeed("sleep 12; ! systemctl is-active wiki")
    alpha.reboot()
    alpha.wait_until_succeeds("(hotspare status || true) | grep 'older than its data'", timeout=90)
    t.assertEqual(alpha.succeed("journalctl -b -q -u wiki -g Started || true"), "")
    beta.start()
    is_served_by(beta)

with subtest("a rollback of the primary works as on one machine"):
    site.switch(wiki, beta)
    site.wait_until_in_effect(40)
    t.assertEqual(group_status(beta)["holder"], "beta")

with subtest("a new module that does not work fails alone"):
    before = invocations(beta, "cluster-lease.service", "nginx.service", "wiki.service")
    site.switch(wiki | {"broken"}, alpha, beta, witness)
    reports(beta, "broken.service has not worked")
    site.switch(wiki, alpha, beta, witness)
    site.wait_until_in_effect(30)
    t.assertEqual(invocations(beta, "cluster-lease.service", "nginx.service", "wiki.service"), before)

with subtest("a module that has run only on the standby brings its data"):
    beta.succeed("hotspare switchover")
    site.wait_until_in_effect(30)
    site.switch(wiki | local, alpha, beta, witness)
    beta.wait_until_succeeds("test -s /var/lib/forum/log")
    site.switch(both, beta)
    beta.succeed("sleep 5; systemctl is-active forum")
    site.switch(both, alpha, witness)
    site.features = both
    site.wait_until_in_effect(40)

with subtest("one command returns the data to a plain machine"):
    primary, standby = site.roles()
    primary.succeed("hotspare export")
    site.switch(both | {"disabled"}, primary, standby, witness)
    for name in ("wiki", "forum"):
        primary.wait_for_unit(f"{name}.service")
        primary.fail(f"mountpoint /var/lib/{name}")
        size = int(primary.succeed(f"stat -c %s /var/lib/{name}/log"))
        primary.wait_until_succeeds(f"test $(stat -c %s /var/lib/{name}/log) -gt {size}", timeout=3)
        standby.fail(f"systemctl is-active {name}")
        assert_nothing_lost(name, primary, alpha, beta)

with subtest("enabling hotspare again imports the newer data"):
    site.switch(both, primary, standby, witness)
    primary.wait_until_succeeds("hotspare resume")
    site.wait_until_in_effect(90)
