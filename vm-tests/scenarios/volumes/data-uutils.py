# With the Rust coreutils of Ubuntu 26.04, data moves to a volume on a block device and back, and the cluster is OK.
# lab-packages: openssh-server rsync e2fsprogs libnbd-bin fuse3 jq rust-coreutils
# lab-slow: yes
# lab-unhealthy: without its volume, the group has one candidate
from data_site import DATA, SETUP, DataSite, refuse, run

# The loop device is freed when its holder ends with the container.
DISK = """truncate -s 64M /var/lib/disk.img
device=$(losetup --find --show /var/lib/disk.img)
exec 3< $device
losetup --detach $device
ln -s $device /dev/spare
exec sleep infinity
"""

site = DataSite(alpha, beta, witness)
for node in site.candidates:
    node.succeed("ln -sf $(dpkg -L rust-coreutils | grep bin/coreutils/) /usr/bin")
    t.assertNotIn("GNU", node.succeed("dd --version; sync --version"))
    node.copy_text("/root/disk", DISK)
    node.succeed("systemd-run -q --unit=disk bash -e /root/disk")
    node.wait_until_succeeds("test -b /dev/spare")

with subtest("for a directory of another distribution, setup names the unit's own"):
    alpha.succeed("mkdir /var/lib/app")
    refuse(alpha, f"{SETUP} --data /var/lib/other --disk /dev/spare", "--data /var/lib/app")
    alpha.succeed("rmdir /var/lib/app")

with subtest("the start check can read the disk, and the standby has the data"):
    run(alpha, f"{SETUP} --data {DATA} --disk /dev/spare")
    for node in site.candidates:
        run(node, "hotspare doctor --start")
    alpha.wait_until_succeeds("hotspare status", timeout=90)
    run(alpha, "hotspare switchover")
    t.assertIs(site.assert_intact(), beta)

with subtest("the volume is removed"):
    beta.wait_until_succeeds("hotspare status", timeout=90)
    run(beta, "hotspare volume remove data")
    t.assertIs(site.assert_intact(), beta)
