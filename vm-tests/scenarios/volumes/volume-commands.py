# Volumes of a running PostgreSQL cluster are added, grown, moved to another disk, restored and removed, with one command each.
# lab-stock: trixie postgresql rsync e2fsprogs xfsprogs btrfs-progs kmod
# lab-machines: alpha beta
# lab-slow: yes
from databases.stock_postgresql import DATA, SETUP, UNIT, assert_no_commit_lost, prepare, sql, start_writer

IMAGE = "/var/lib/hotspare-volumes/data.img"


def volume(node, arguments):
    log.info(node.succeed(f"hotspare volume {arguments} 2>&1"))


def refused(node, arguments, message):
    t.assertIn(message, node.fail(f"hotspare volume {arguments} 2>&1"))


def switch_to(node):
    node.wait_until_succeeds("hotspare status", timeout=120)
    node.succeed(f"hotspare switchover --to {node.name}")


start_all()
prepare(alpha, beta, witness)
alpha.succeed(f"{SETUP} --witness witness --exclude {DATA}")
# The runner gives virtual machines this budget when it writes the configuration itself.
alpha.succeed("""sed -i '/^group/a outage-budget "6s"' /etc/hotspare/cluster.kdl; hotspare push""")
start_writer(client)

with subtest("the first volume is added from the witness, in a file"):
    refused(alpha, f"add data --data {DATA} --size 40M", "does not fit")
    volume(witness, f"add data --data {DATA} --size 112M")
    alpha.succeed(f"mountpoint {DATA}")
    assert_no_commit_lost(client, alpha)

with subtest("it grows without a restart"):
    pid = alpha.get_unit_property(UNIT, "MainPID")
    before = int(alpha.succeed(f"df --output=size -m {DATA} | tail -n 1"))
    refused(beta, "grow data --size 50M", "cannot shrink")
    volume(beta, "grow data --size 128M")
    t.assertGreater(int(alpha.succeed(f"df --output=size -m {DATA} | tail -n 1")), before + 10)
    t.assertEqual(alpha.get_unit_property(UNIT, "MainPID"), pid)

with subtest("a second volume is added on a block device, and its free space is discarded instead of copied"):
    alpha.succeed("mkdir /srv/files; echo one > /srv/files/file")
    for node in (alpha, beta):
        node.succeed("truncate -s 2G /var/lib/thin; ln -s $(losetup --find --show /var/lib/thin) /dev/thin")
    volume(alpha, "add files --data /srv/files --disk /dev/thin")
    statistics = alpha.succeed("cat /sys/block/$(basename $(realpath /dev/hotspare/files))/stat").split()
    t.assertGreater(int(statistics[13]) * 512, 3 << 29, "discarded bytes")
    assert_no_commit_lost(client, alpha)

with subtest("the primary's disk is replaced"):
    refused(alpha, "replace-disk data alpha --disk /etc/passwd", "is not empty")
    volume(alpha, "replace-disk data alpha --disk /dev/vdb")
    assert_no_commit_lost(client, beta)
    alpha.succeed(f"rm {IMAGE}")
    switch_to(alpha)
    assert_no_commit_lost(client, alpha)

with subtest("one volume is restored from a backup, and the other keeps its data"):
    client.succeed("systemctl stop writer")
    beta.succeed(f"systemctl stop hotspare-replicate@data; cp {IMAGE} /root/backup.img; systemctl start hotspare-replicate@data")
    sql(alpha, "drop table t")
    alpha.succeed("echo two >> /srv/files/file")
    alpha.wait_until_succeeds("hotspare status", timeout=120)
    refused(beta, "restore data --from /etc/passwd --yes", "contains no ext4")
    refused(beta, "restore data --from /root/backup.img", "--yes")
    volume(beta, "restore data --from /root/backup.img --yes")
    switch_to(alpha)
    start_writer(client)
    assert_no_commit_lost(client, alpha)
    t.assertEqual(alpha.succeed("cat /srv/files/file"), "one\ntwo\n")

with subtest("both are removed, and the database continues in a local directory"):
    volume(beta, "remove files --discard --yes")
    volume(beta, "remove data")
    alpha.fail(f"mountpoint {DATA}", "mountpoint /srv/files")
    assert_no_commit_lost(client, alpha)

with subtest("a candidate that is added afterwards is refused, because it lacks the data"):
    alpha.succeed("""sed -i 's/candidates "alpha"/& "beta"/' /etc/hotspare/cluster.kdl""")
    t.assertIn("hotspare volume add", alpha.fail("hotspare push 2>&1"))

with subtest("the group gets that candidate together with a new volume"):
    volume(alpha, f"add data --data {DATA} --disk /dev/vdc")
    switch_to(beta)
    assert_no_commit_lost(client, beta)

for kind in ("xfs", "btrfs"):
    with subtest(f"{kind} grows as well"):
        beta.succeed(f"mkdir /srv/{kind}; echo one > /srv/{kind}/file")
        beta.wait_until_succeeds("hotspare status", timeout=120)
        volume(beta, f"add {kind} --data /srv/{kind} --format {kind} --size 320M")
        volume(beta, f"grow {kind} --size 480M")
        t.assertGreater(int(beta.succeed(f"df --output=size -m /srv/{kind} | tail -n 1")), 320)
        t.assertEqual(beta.succeed(f"cat /srv/{kind}/file"), "one\n")
