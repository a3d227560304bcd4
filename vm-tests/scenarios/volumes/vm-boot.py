# What is inside a volume is the volume's at boot, too: an fstab line with the UUID of a file system, and an LVM that starts what it finds, take
# neither the disk of a copy on the standby nor that of the next primary.
# lab-machines: alpha beta
# lab-config: volume "files" { backing "/dev/vdb"; }; volume "groups" { backing "/dev/vdc"; }; unit "user.service"; hold-down "1s"
from volumes import create_copies, use_volume, wait_equal

SLOW = 180
UUID = "11111111-2222-3333-4444-555555555555"
# The role starts the volume group, and ends it before the device goes.
USER = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=sh -c '[ ! -e /root/made ] || vgchange -ay inner'\nExecStop=-vgchange -an inner\n"
FILTER = 'devices { global_filter = [ "r|^/dev/vdc$|" ] }\n'  # as docs/volumes.md says

for node in (witness, alpha, beta):
    node.start()
for node in (alpha, beta):
    use_volume(node, "user", USER, "*")
for volume in ("files", "groups"):
    create_copies(alpha, beta, volume)
alpha.wait_for_unit("cluster-up.service", timeout=SLOW)

with subtest("a file system and a volume group are made in the volumes, and each machine has an fstab line by UUID"):
    alpha.copy_text("/etc/lvm/lvmlocal.conf", FILTER)
    alpha.succeed(f"mkfs.ext4 -q -U {UUID} /dev/hotspare/files && pvcreate -q /dev/hotspare/groups && vgcreate -q inner /dev/hotspare/groups && lvcreate -q -y -L 16M -n data inner")
    for node in (alpha, beta):
        node.succeed(f"touch /root/made; mkdir -p /srv/files; echo 'UUID={UUID} /srv/files ext4 nofail,x-systemd.device-timeout=5s 0 0' >> /etc/fstab; sync")
    for volume in ("files", "groups"):
        wait_equal(alpha, beta, volume=volume, timeout=SLOW)


def boots_untouched(node, leader) -> None:
    node.shutdown()
    node.start()
    for volume in ("files", "groups"):
        wait_equal(leader, node, volume=volume, timeout=SLOW)
    node.succeed("systemctl is-system-running --wait || true", timeout=SLOW)
    node.fail("journalctl -b -o cat -u 'lvm-activate-*' | grep .")
    node.fail("findmnt /srv/files")
    node.fail(f"ls /dev/disk/by-uuid/{UUID}")
    node.fail("dmsetup ls | grep inner")


with subtest("the standby boots: nothing is taken from under the copies"):
    boots_untouched(beta, alpha)

with subtest("the other one leads, and has both; the first one boots as a standby"):
    beta.copy_text("/etc/lvm/lvmlocal.conf", FILTER)
    alpha.succeed("hotspare switchover")
    beta.wait_for_unit("cluster-up.service", timeout=SLOW)
    beta.succeed(f"udevadm settle; readlink -f /dev/disk/by-uuid/{UUID} | grep -x $(readlink -f /dev/hotspare/files)")
    beta.succeed("mount /srv/files && umount /srv/files && dmsetup ls | grep inner-data")
    alpha.succeed("rm /etc/lvm/lvmlocal.conf")
    boots_untouched(alpha, beta)

for volume in ("files", "groups"):
    beta.succeed(f"hotspare-replicate verify {volume}", timeout=SLOW)
