# LVM on LUKS with two file systems and a bind mount: created by one command, flushed on a switchover, and torn down after a partition.
# lab-machines: alpha beta
# lab-packages: rsync
# lab-slow: yes
# lab-config: volume "data" { backing "/dev/vdb"; luks key-file="/etc/data.key"; lvm "shop" { mount "/srv/db" type="ext4" lv="db" size="24MiB"; mount "/srv/files" type="ext4" lv="files"; }; bind "/srv/files/www" "/srv/www"; }; outage-budget "15s"; hold-down "1s"
import os

from volumes import create_copies, wait_equal

SLOW, KEY = 180, os.urandom(64)
PLACES = ("/srv/db", "/srv/files", "/srv/www")

for node in (alpha, beta):
    node.data_mb = 96
    (node.root / "etc/data.key").write_bytes(KEY)
for node in (witness, alpha, beta):
    node.start()
for node in (alpha, beta):
    node.succeed("systemctl stop hotspare-replicate@data")


def write(node, text):
    node.succeed(*(f"echo {text} > {place}/{text}" for place in PLACES))


def check(node, text):
    node.wait_for_unit("cluster-up.service", timeout=SLOW)
    node.succeed(*(f"mountpoint {place} && grep -x {text} {place}/{text}" for place in PLACES), f"test -e /srv/files/www/{text}")


def wait_clean(node):
    node.wait_until_succeeds("dmsetup ls | grep 'No devices' && ! grep ' /srv/' /proc/mounts", timeout=60)


with subtest("create builds the stack, and udev hides it on the backing"):
    create_copies(alpha, beta, kind="ext4")
    alpha.wait_for_unit("cluster-up.service", timeout=SLOW)
    log.info(alpha.succeed("lsblk /dev/hotspare/data"))
    wait_equal(alpha, beta, timeout=SLOW)
    links = beta.succeed("blkid -p /dev/vdb | grep -q LUKS; udevadm trigger --settle /dev/vdb; udevadm info -q symlink /dev/vdb")
    assert "vdb" in links.split() and "by-uuid" not in links, links

with subtest("a flush without progress aborts the switchover, and nothing stops"):
    write(alpha, "unsynced")
    invocation = alpha.succeed("systemctl show -P InvocationID cluster-up")
    alpha.succeed("dmsetup suspend --noflush --nolockfs hotspare_data")
    t.assertIn("cannot flush its volumes and stays primary", beta.fail("hotspare switchover 2>&1", timeout=SLOW))
    alpha.succeed("dmsetup resume hotspare_data; systemctl is-active cluster-up")
    t.assertEqual(alpha.succeed("systemctl show -P InvocationID cluster-up"), invocation)
    wait_equal(alpha, beta, timeout=SLOW)

with subtest("a busy logical volume loses nothing, and keeps its node ineligible until it is released"):
    alpha.succeed("systemd-run -q --unit=shell -p Type=exec env -C /srv/www sleep infinity")
    write(alpha, "plaintext")
    alpha.succeed("systemctl start cluster-standby.target", timeout=SLOW)
    check(beta, "plaintext")
    beta.fail("grep -q plaintext /dev/vdb")
    log.info(alpha.wait_until_succeeds("(hotspare status || true) | grep 'cannot remove shop-files'"))
    beta.fail("hotspare switchover")
    alpha.succeed("systemctl stop shell")
    wait_clean(alpha)
    wait_equal(beta, alpha, timeout=SLOW)

with subtest("a partition leaves nothing behind, including an undeclared loop device and bind mount"):
    write(beta, "synced")
    beta.succeed("mkfs.ext4 -q /srv/db/image 4M; mount -m /srv/db/image /srv/loop; mount -m --bind /srv/db /srv/extra; sync")
    beta.block()
    check(alpha, "synced")
    beta.unblock()
    wait_clean(beta)
    wait_equal(alpha, beta, timeout=SLOW)

with subtest("a write to the stopped replica's disk is detected and undone"):
    beta.succeed("systemctl stop hotspare-replicate@data; dd if=/dev/urandom of=/dev/vdb bs=4K seek=9000 count=1 oflag=direct")
    beta.succeed("systemctl start hotspare-replicate@data")
    beta.wait_until_succeeds("journalctl -b -o cat -u hotspare-replicate@data | grep 'vdb was modified outside hotspare'")
    wait_equal(alpha, beta, timeout=SLOW)
    alpha.succeed("hotspare-replicate verify data")

with subtest("the node that was partitioned takes over"):
    alpha.crash()
    check(beta, "synced")
