# The commands that change the configuration, files and volumes work between the latest release and the version under test.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-release: 0.7.0
# lab-slow: yes
# lab-unhealthy: removing the volume leaves one candidate
from data_site import DATA, SETUP, DataSite, refuse, run
from fixtures.upgrade import CONFIG, RollingUpgrade
from volumes import wait_equal

INVOCATION = "systemctl show -P InvocationID app"
cluster = RollingUpgrade("0.7.0", alpha, beta, witness)
site = DataSite(alpha, beta, witness)


def expect_protected(primary, standby):
    wait_equal(primary, standby)
    primary.wait_until_succeeds("hotspare status", timeout=60)
    t.assertIs(site.assert_intact(), primary)


with subtest("the release moves the data to a volume"):
    witness.succeed(f"echo 'defaults \"0.7\"' >> {CONFIG}")
    alpha.succeed("mkdir -p /etc/systemd/system/app.service.d; echo '[Service]' > /etc/systemd/system/app.service.d/local.conf; systemctl daemon-reload")
    run(witness, f"{SETUP} --data {DATA} --size 40M --copy-from alpha")
    expect_protected(alpha, beta)
    invocation = alpha.succeed(INVOCATION)

with subtest("the standby is upgraded, and either version changes the other's configuration and files"):
    cluster.upgrade(beta)
    for node, other in ((alpha, beta), (beta, alpha)):
        cluster.push_from(node)
        node.succeed(f"echo {node.name} > /etc/app.conf")
        refuse(node, "hotspare drift /etc/app.conf", "/etc/app.conf")
        run(node, f"hotspare drift /etc/app.conf --copy-from {node.name} --yes")
        other.succeed(f"grep -x {node.name} /etc/app.conf")
    expect_protected(alpha, beta)
    t.assertEqual(alpha.succeed(INVOCATION), invocation)

with subtest("the new version replaces the disk of the release, and resyncs it"):
    run(beta, "hotspare volume replace-disk data alpha --disk /var/lib/other.img")
    expect_protected(beta, alpha)

with subtest("the new version replaces its own disk, which the release refuses to do"):
    command = "hotspare volume replace-disk data beta --disk /var/lib/other.img"
    refuse(witness, command, "no changes were made")
    run(beta, command)
    expect_protected(alpha, beta)

with subtest("the primary is upgraded while its service writes"):
    invocation = alpha.succeed(INVOCATION)
    cluster.upgrade(alpha)
    expect_protected(alpha, beta)
    t.assertEqual(alpha.succeed(INVOCATION), invocation)

with subtest("the release rehearses a takeover and removes the volume"):
    run(witness, "hotspare rehearse")
    expect_protected(alpha, beta)
    run(witness, "hotspare volume remove data")
    site.assert_intact().fail(f"mountpoint {DATA}")

with subtest("the witness is upgraded last"):
    cluster.upgrade(witness)
    cluster.push_from(witness)
    t.assertIs(site.assert_intact(), alpha)
