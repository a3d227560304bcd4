# A copy on what people have below their data: a partition, LVM, thin LVM, dm-crypt, md, a disk with sectors of 4096 bytes. It is written in single sectors
# and in pages while somebody reads the disks, discarded, and compared; nobody else gets the disks, and what is in a volume is found there alone.
# lab-machines: alpha beta
# lab-config: volume "part" { backing "/dev/copy/part"; }; volume "lvm" { backing "/dev/copy/lvm"; }; volume "thin" { backing "/dev/copy/thin"; }; volume "crypt" { backing "/dev/copy/crypt"; }; volume "md" { backing "/dev/copy/md"; }; volume "large" { backing "/dev/copy/large"; }; unit "user.service"; hold-down "1s"
from volumes import use_volume, wait_equal

SLOW = 180
USER = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=true\n"
VOLUMES = ["part", "lvm", "thin", "crypt", "md", "large"]
MAKE = """
one=$(readlink -f /dev/vdb) other=$(readlink -f /dev/vdc)
printf 'size=16M\\nsize=72M\\nsize=24M\\n' | sfdisk -q --label gpt $one
printf 'size=24M\\nsize=24M\\nsize=24M\\n' | sfdisk -q --label gpt $other
udevadm settle
vgcreate -qq -s 1M vg ${one}2
lvcreate -qq -L 16M -n lvm vg
lvcreate -qq -L 32M --poolmetadatasize 4M --chunksize 64k --thinpool pool vg
lvcreate -qq -V 16M --thinpool pool -n thin vg
echo secret | cryptsetup luksFormat -q --pbkdf pbkdf2 --pbkdf-force-iterations 1000 ${one}3
echo secret | cryptsetup open --allow-discards ${one}3 crypt
mdadm --create /dev/md0 --quiet --run --level=1 --raid-devices=2 ${other}1 ${other}2
large=$(losetup --find --show --sector-size 4096 ${other}3)
mkdir -p /dev/copy
ln -s ${one}1 /dev/copy/part
ln -s /dev/vg/lvm /dev/copy/lvm
ln -s /dev/vg/thin /dev/copy/thin
ln -s /dev/mapper/crypt /dev/copy/crypt
ln -s /dev/md0 /dev/copy/md
ln -s $large /dev/copy/large
"""
LOOK = "while :; do for disk in /dev/copy/*; do blkid -p $disk; dd if=$disk of=/dev/null bs=4k count=1000; done; sleep 0.1; done"
LOAD = "--size=3M --direct=1 --ioengine=libaio --iodepth=32 --rw=randwrite --verify=crc32c --verify_fatal=1"

for node in (witness, alpha, beta):
    node.start()
for node, first in ((alpha, "--first --sector-size 512"), (beta, "")):
    node.succeed(MAKE, timeout=SLOW)
    use_volume(node, "user", USER, "*")
    node.succeed(f"for volume in {' '.join(VOLUMES)}; do hotspare-replicate create $volume {first}; done", timeout=SLOW)
    node.succeed(f"systemctl reset-failed; systemctl start {' '.join(f'hotspare-replicate@{volume}' for volume in VOLUMES)}", timeout=SLOW)
alpha.wait_for_unit("cluster-up.service", timeout=SLOW)

with subtest("sectors and pages are written while somebody reads the disks"):
    for node in (alpha, beta):
        node.succeed(f"systemd-run -q --unit=look sh -c '{LOOK}'")
    for volume in VOLUMES:
        wait_equal(alpha, beta, volume=volume, timeout=SLOW)
        device = f"/dev/hotspare/{volume}"
        alpha.succeed(f"fio {LOAD} --filename={device} --name=sectors --bs=512 --name=pages --bs=4k --offset=3M", timeout=SLOW)
        alpha.succeed(f"hotspare-replicate verify {volume}", timeout=SLOW)

with subtest("what is discarded is zeros, on both copies, and a thin volume gives its space back"):
    before = float(beta.succeed("lvs --noheadings -o data_percent vg/thin 2>/dev/null"))
    for volume in VOLUMES:
        alpha.succeed(f"blkdiscard -o 1M -l 6M /dev/hotspare/{volume}; cmp -n 6M -i 1M:0 /dev/hotspare/{volume} /dev/zero")
        alpha.succeed(f"hotspare-replicate verify {volume}", timeout=SLOW)
    assert float(beta.succeed("lvs --noheadings -o data_percent vg/thin 2>/dev/null")) < before - 20, before

with subtest("nobody else mounts a copy, and a file system in a volume is found in the volume"):
    alpha.succeed("mkfs.ext4 -q -U 11111111-2222-3333-4444-555555555555 /dev/hotspare/part; udevadm settle")
    beta.fail("mount /dev/copy/part /mnt")
    for node in (alpha, beta):
        node.succeed("udevadm trigger --settle --action=change $(readlink -f /dev/copy/part)")
    beta.fail("ls /dev/disk/by-uuid/11111111-2222-3333-4444-555555555555")

with subtest("the engine is killed while its disk is slow: the next one waits for its last writes"):
    beta.succeed("dmsetup suspend --noflush --nolockfs vg-lvm")
    alpha.succeed("systemd-run -q --unit=late dd if=/dev/urandom of=/dev/hotspare/lvm bs=4k count=100 oflag=direct")
    beta.succeed("systemctl kill -s KILL hotspare-replicate@lvm")
    beta.wait_until_succeeds("journalctl -b -o cat -u hotspare-replicate@lvm | grep 'is in use'", timeout=SLOW)
    beta.succeed("dmsetup resume vg-lvm")
    wait_equal(alpha, beta, volume="lvm", timeout=SLOW)
    alpha.succeed("hotspare-replicate verify lvm", timeout=SLOW)
