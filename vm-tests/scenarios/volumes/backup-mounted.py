# A backup of XFS that is mounted on the standby does not keep it from taking over.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
# lab-unhealthy: alpha has writes that the volume lacks
from data_site import DATA, SETUP, DataSite, run

site = DataSite(alpha, beta, witness)
run(alpha, f"{SETUP} --data {DATA} --size 304M --format xfs")
beta.wait_until_succeeds("hotspare status")
run(beta, "hotspare volume backup data --to /root/image")
beta.succeed("mount /root/image /mnt", "test -s /mnt/blob")
run(alpha, "hotspare switchover")
t.assertIs(site.assert_intact(), beta)
beta.succeed("umount /mnt")

with subtest("writes that missed the volume are reported"):
    alpha.succeed(f"mkdir {DATA}.unmerged")
    alpha.wait_until_succeeds("(hotspare health || true) | grep 'writes that the volume lacks'", timeout=45)
