# The initial sync of a block device skips the free space that is trimmed meanwhile, and old data there is erased on both disks.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/thin"; mount "/srv/data" type="xfs"; }; outage-budget "22s"
import time

from volumes import create_copies, wait_equal

# Offsets in MiB of old data on the replica's disk.
STALE = (9000, 70_001, 200_003)

alpha.data_mb = beta.data_mb = 512
for node in (witness, alpha, beta):
    node.start()
for node in (alpha, beta):
    node.succeed("systemctl stop hotspare-replicate@data; mkfs.ext4 -qF -b 4096 /dev/vdb; mount -m /dev/vdb /mnt/pool")
    node.succeed("truncate -s 256G /mnt/pool/thin; ln -s $(losetup --find --show /mnt/pool/thin) /dev/thin")
for offset in STALE:
    beta.succeed(f"dd if=/dev/urandom of=/dev/thin bs=1M count=1 seek={offset} iflag=fullblock oflag=direct")
create_copies(alpha, beta, kind="xfs")
alpha.wait_for_unit("cluster-up.service", timeout=120)
checksum = alpha.succeed("head -c 8M /dev/urandom > /srv/data/file; sync -f /srv/data; md5sum /srv/data/file")

began = time.monotonic()
alpha.succeed("fstrim /srv/data", timeout=300)
wait_equal(alpha, beta, timeout=120)  # reading 256 GiB would take far longer than this allows
alpha.log(f"256 GiB were trimmed and in sync after {time.monotonic() - began:.0f} s")
for offset in STALE:
    beta.succeed(f"dd if=/dev/thin bs=1M count=1 skip={offset} iflag=direct status=none | cmp -n 1M - /dev/zero")

alpha.succeed("hotspare switchover")
beta.wait_for_unit("cluster-up.service", timeout=120)
t.assertEqual(beta.succeed("md5sum /srv/data/file"), checksum)
