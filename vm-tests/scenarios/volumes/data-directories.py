# Two directories move to one volume and back, through rollbacks and an interruption, and keep every write.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
# lab-unhealthy: without its volume, the group has one candidate
from data_site import DATA, SETUP, DataSite, interrupt, refuse, run

BOTH = f"{SETUP} --data {DATA} --data /srv/assets --size 40M --overwrite --yes"

site = DataSite(alpha, beta, witness)
alpha.succeed("install -d -m 750 -o www-data /srv/assets; echo one > /srv/assets/page")
beta.succeed("mkdir /srv/assets; echo own > /srv/assets/page")


def check(node, page, mounted):
    t.assertIs(site.assert_intact(), node)
    t.assertEqual(node.succeed("cat /srv/assets/page; stat -c '%U %a' /srv/assets"), f"{page}\nwww-data 750\n")
    for directory in (DATA, "/srv/assets"):
        t.assertEqual(node.execute(f"mountpoint {directory}")[0] == 0, mounted)


with subtest("a directory with the keys for a login is refused"):
    beta.succeed("useradd anna; install -o anna -D /dev/null /home/anna/.ssh/authorized_keys")
    refuse(alpha, f"{BOTH} --data /home", "would lose /home/anna/.ssh/authorized_keys")

with subtest("a service that fails on the volume gets both directories back"):
    site.require("if mountpoint /srv/assets; then echo two > /srv/assets/page; exit 1; fi")
    refuse(alpha, BOTH, "was rolled back")
    check(alpha, "two", mounted=False)
    site.require("")

with subtest("an interrupted setup is repeated, and the standby has both directories"):
    interrupt(alpha, BOTH, "last pass")
    site.assert_intact()
    run(alpha, BOTH)
    check(alpha, "two", mounted=True)
    beta.succeed("grep own /srv/assets.before-hotspare/page")
    alpha.succeed("echo three > /srv/assets/page")
    alpha.wait_until_succeeds("hotspare status", timeout=90)
    run(alpha, "hotspare switchover")
    check(beta, "three", mounted=True)

with subtest("the service does not start on another file system, and the standby takes over"):
    beta.wait_until_succeeds("hotspare status", timeout=90)
    beta.succeed("mount -t tmpfs other /srv/assets")
    beta.fail("systemctl restart app")
    beta.wait_until_succeeds("journalctl -b -o cat | grep 'cannot start group default on /srv/assets: other (tmpfs)'")
    check(alpha, "three", mounted=True)
    beta.wait_until_succeeds("hotspare status", timeout=90)
    run(alpha, "hotspare switchover")
    check(beta, "three", mounted=True)

with subtest("the volume is removed, after a rollback"):
    site.require("mountpoint /srv/assets")
    refuse(beta, "hotspare volume remove data", "was rolled back")
    check(beta, "three", mounted=True)
    site.require("")
    t.assertIn(f"--data /srv/assets --data {DATA}", run(beta, "hotspare volume remove data"))
    check(beta, "three", mounted=False)
