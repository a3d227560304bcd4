# No planned stop loses closed files, even if the file system is busy and flushing it takes longer than the stop timeout.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/vdb"; mount "/srv/data" type="ext4"; }; outage-budget "15s"; hold-down "1s"
# lab-unhealthy: alpha is powering off
from volumes import create_copies, wait_equal

SLOW, FILES = 180, 24
LINKS = "for link in eth1 eth2; do tc qdisc {}; done"

alpha.data_mb = beta.data_mb = 200  # ext4 starts writeback early on a nearly full disk
for node in (witness, alpha, beta):
    node.start()
for node in (alpha, beta):
    node.succeed("systemctl stop hotspare-replicate@data")
    node.succeed("sysctl -w vm.dirty_ratio=80 vm.dirty_background_ratio=70 vm.dirty_expire_centisecs=60000")
create_copies(alpha, beta, kind="ext4")
alpha.wait_for_unit("cluster-up.service", timeout=SLOW)


def write_files(node, peer):
    """Leaves 13 s of replication in the page cache and returns the checksum of each file."""
    wait_equal(node, peer, timeout=SLOW)
    node.succeed("rm -f /srv/data/f*; sync -f /srv/data; head -c 1M /dev/urandom > /run/content")
    node.succeed(LINKS.format("replace dev $link root tbf rate 15mbit burst 128k latency 100ms"))
    return node.succeed(f"tee /srv/data/f{{1..{FILES}}} < /run/content | md5sum").split()[0]


def check_files(node, checksum):
    node.wait_for_unit("cluster-up.service", timeout=SLOW)
    t.assertEqual(node.execute("md5sum /srv/data/f*")[1].count(checksum), FILES)


with subtest("switchover with a shell in the mount: the service runs during the flush"):
    alpha.succeed("systemd-run -q -p Type=exec env -C /srv/data sleep infinity")
    checksum = write_files(alpha, beta)
    beta.succeed("hotspare switchover", timeout=SLOW)
    check_files(beta, checksum)
    journal = alpha.succeed("journalctl -b -o cat")
    t.assertRegex(journal, r"is still in use: .*\(sleep\)")
    t.assertLess(journal.index("flushing cached writes"), journal.index("Stopped target cluster-primary"))

with subtest("systemctl stop with a bind mount, a private mount namespace and a process that keeps writing"):
    beta.succeed("mount -m --bind /srv/data /srv/bound; systemd-run -q unshare -m sleep infinity")
    beta.succeed("systemd-run -q env -C /srv/data sh -c 'while echo line >> log; do echo line >> /run/written; sleep 0.05; done'")
    checksum = write_files(beta, alpha)
    beta.succeed("systemctl stop cluster-primary.target", timeout=SLOW)
    check_files(alpha, checksum)
    t.assertEqual(alpha.succeed("wc -l < /srv/data/log"), beta.succeed("wc -l < /run/written"))
    beta.fail("findmnt /srv/bound")
    beta.succeed("systemctl start cluster-standby.target")

with subtest("shutdown with a bind mount that outlives the volume"):
    alpha.succeed("systemd-run -q -p DefaultDependencies=no unshare -m sh -c 'mount -m --bind /srv/data /srv/bound; sleep infinity'")
    checksum = write_files(alpha, beta)
    alpha.succeed("systemd-run -q --on-active=1 systemctl poweroff")
    check_files(beta, checksum)
