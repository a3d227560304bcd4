# Verification and the return of a diverged primary save the version that they overwrite, and its files can be recovered.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
from data_site import BACKING, DATA, DataSite, run

SAVED = "hotspare volume saved data"
STATE = "/var/lib/hotspare-replicate"
IN_SYNC = "hotspare volume status data --json | jq -e '.copies[0] | .up_to_date and .in_sync'"


def wait_for_report(node, text):
    node.wait_until_succeeds(f"(hotspare status || true) | grep '{text}'", timeout=40)
    report = node.fail("hotspare status")
    log.info(report)
    t.assertIn("DEGRADED", report)


def recover(node, name):
    node.fail(f"{SAVED} --to -")
    node.fail(f"prlimit --fsize=4096 --core=0 {SAVED} --to /var/tmp/image")  # SIGXFSZ kills it.
    node.fail("test -e /var/tmp/image")
    t.assertNotIn("warning", node.succeed(f"{SAVED} --to /var/tmp/image 2>&1"))
    node.fail(f"{SAVED} --to /var/tmp/image")
    content = node.succeed(f"mkdir -p /mnt; mount -o loop /var/tmp/image /mnt; cat /mnt/{name}; umount /mnt")
    node.succeed("e2fsck -fn /var/tmp/image; rm /var/tmp/image")
    return content.strip()


def limit_space(node, size):
    node.succeed(f"mount -t tmpfs -o size={size} tmpfs {STATE}; systemctl restart hotspare-replicate@data")


def diverge():
    beta.block()
    alpha.succeed(f"echo invoice-6271 > {DATA}/invoice; sync -f {DATA}", timeout=60)
    alpha.crash()
    beta.unblock()
    beta.wait_until_succeeds("hotspare force --takeover-from alpha --yes", timeout=60)
    beta.wait_for_unit("app.service", timeout=60)
    beta.succeed(f"head -c 5M /dev/urandom > {DATA}/newer; sync -f {DATA}")
    alpha.start()
    wait_for_report(beta, "is not resynced")


DataSite(alpha, beta, witness)
witness.crash()
# The padding keeps the service's writes, and thus ordinary resyncs, out of this block.
alpha.succeed(f"printf %70000s balance-100000 '' > {DATA}/account")
run(alpha, f"hotspare setup alpha beta --manual-failover --unit app.service --outage-budget 8s --data {DATA} --size 40M")
alpha.wait_until_succeeds("hotspare status", timeout=90)
t.assertNotIn("inconsistent", beta.succeed("hotspare volume status data"))

with subtest("verification overwrites nothing that it cannot save"):
    limit_space(beta, "16k")
    alpha.wait_until_succeeds(IN_SYNC)
    offset = int(alpha.succeed(f"grep -abo balance-100000 {BACKING}").split(":")[0])
    alpha.succeed(f"printf 999999 | dd of={BACKING} bs=1 seek={offset + 8} conv=notrunc,fsync")
    t.assertEqual(alpha.execute("hotspare volume verify data")[0], 75)
    wait_for_report(alpha, "is not resynced")
    alpha.wait_until_succeeds(IN_SYNC)
    beta.succeed(f"grep -qa balance-100000 {BACKING}")

with subtest("the good version of a block that is damaged on the primary is saved, also across a restart"):
    beta.succeed(f"mount -o remount,size=64M {STATE}")
    t.assertEqual(alpha.execute("hotspare volume verify data")[0], 1)
    beta.wait_until_succeeds(f"grep -qa balance-999999 {BACKING}")
    beta.succeed("systemctl restart hotspare-replicate@data")
    alpha.succeed(f"rm {DATA}/account; head -c 5M /dev/urandom > {DATA}/later; sync -f {DATA}")
    wait_for_report(alpha, SAVED)
    t.assertEqual(recover(beta, "account"), "balance-100000")
    beta.succeed(f"{SAVED} --discard")
    alpha.wait_until_succeeds("hotspare status", timeout=40)

with subtest("the resync of a diverged primary stops if there is too much to save"):
    alpha.succeed(f"echo 'tmpfs {STATE} tmpfs size=1M' >> /etc/fstab; sync /etc/fstab")
    diverge()
    beta.fail(IN_SYNC)
    t.assertEqual(recover(alpha, "invoice"), "invoice-6271")

with subtest("it continues when there is space, and the saved version survives a switchover"):
    alpha.succeed(f"mount -o remount,size=256M {STATE}")
    beta.wait_until_succeeds(IN_SYNC, timeout=60)
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'alpha (ready'", timeout=30)
    wait_for_report(beta, "version is saved")
    beta.succeed("hotspare switchover")
    alpha.fail(f"test -e {DATA}/invoice")
    t.assertEqual(recover(alpha, "invoice"), "invoice-6271")
    alpha.succeed(f"{SAVED} --to /var/tmp/image; {SAVED} --discard")
    alpha.wait_until_succeeds("hotspare status", timeout=40)
    alpha.succeed("hotspare volume verify data")

with subtest("discarding lets a stopped resync finish"):
    alpha.succeed("sed -i s/size=1M/size=16k/ /etc/fstab; sync /etc/fstab")
    diverge()
    alpha.succeed(f"{SAVED} --discard")
    beta.wait_until_succeeds("hotspare status", timeout=60)

with subtest("an exported version can be restored"):
    run(alpha, "hotspare volume restore data --from /var/tmp/image --discard --yes")
    alpha.succeed(f"grep invoice-6271 {DATA}/invoice")
    alpha.wait_until_succeeds("hotspare status", timeout=60)
