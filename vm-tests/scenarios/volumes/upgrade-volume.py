# A cluster with a volume is upgraded from the latest release node by node, without a failover. While the versions differ, the role moves in every way, and no acknowledged write is lost.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-release: 0.7.0
# lab-slow: yes
from data_site import DATA, SETUP, DataSite, run
from fixtures.upgrade import CONFIG, RollingUpgrade
from manual_pair import epoch
from volumes import wait_equal

DEFAULTS = globals().get("DEFAULTS", 'defaults "0.7"')
cluster = RollingUpgrade("0.7.0", alpha, beta, witness)
site = DataSite(alpha, beta, witness)


def expect_protected(primary):
    wait_equal(primary, beta if primary is alpha else alpha)
    for node in (alpha, beta, witness):
        node.wait_until_succeeds("hotspare status", timeout=90)
    t.assertIs(site.assert_intact(), primary)


def lease_term():
    return epoch(alpha), alpha.get_unit_property("app.service", "InvocationID")


def upgrade_without_failover(node):
    before = lease_term()
    cluster.upgrade(node)
    expect_protected(alpha)
    t.assertEqual(lease_term(), before)


with subtest("the release moves the data to a volume"):
    witness.succeed(f"sed -i /^defaults/d {CONFIG}; echo '{DEFAULTS}' >> {CONFIG}")
    run(witness, f"{SETUP} --data {DATA} --size 40M")
    t.assertEqual("defaults" in cluster.configuration(), bool(DEFAULTS))
    expect_protected(alpha)

with subtest("the standby is upgraded"):
    upgrade_without_failover(beta)

with subtest("either version switches over to the other"):
    for primary, standby in ((alpha, beta), (beta, alpha)):
        run(primary, "hotspare switchover")
        expect_protected(standby)

with subtest("either version leaves and returns"):
    for primary, standby in ((alpha, beta), (beta, alpha)):
        run(primary, "hotspare out")
        t.assertIs(site.assert_intact(), standby)
        run(primary, "hotspare back")
        expect_protected(standby)

with subtest("either version takes over after a power cut"):
    for primary, standby in ((alpha, beta), (beta, alpha)):
        primary.crash()
        standby.wait_for_unit("app.service", timeout=60)
        primary.start()
        expect_protected(standby)

with subtest("the primary is upgraded while its service writes, and then the witness"):
    upgrade_without_failover(alpha)
    upgrade_without_failover(witness)
    for node in (alpha, beta):
        node.succeed("systemctl is-active hotspare-converge", "systemctl is-active hotspare-footprint")

with subtest("the group that the release started follows a change, and hands over"):
    before = lease_term()
    cluster.push_from(witness)
    expect_protected(alpha)
    t.assertEqual(lease_term(), before)
    run(beta, "hotspare switchover")
    expect_protected(beta)
