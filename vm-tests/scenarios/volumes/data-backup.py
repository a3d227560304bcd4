# A backup is consistent and keeps the protection, and a restore or repair that a reboot interrupts is shown and recovers.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
from data_site import BACKING, DATA, SETUP, DataSite, refuse, run
from fixtures.hiccups import undisturbed

BACKUP = "hotspare volume backup data --to"
RESTORE = "hotspare volume restore data --yes --from /root/stream"
site = DataSite(alpha, beta, witness)
run(alpha, f"{SETUP} --data {DATA} --size 40M")


def status(node):
    return node.execute("hotspare status")[1]


def wait_until_ok():
    for node in site.candidates:
        node.wait_until_succeeds("hotspare status", timeout=60)


def start_stalled_backup():
    """Starts a backup whose reader stops after the first block, until /run/go exists."""
    reader = "head -c 4096; until [ -e /run/go ]; do sleep 0.2; done; cat"
    beta.succeed(f"rm -f /root/stream /run/go; systemd-run -q --collect --unit=backup sh -c '({BACKUP} - || echo failed >&2) 2> /run/error | ({reader}) > /root/stream'")
    beta.wait_until_succeeds("test -s /root/stream", timeout=20)


def finish_backup():
    beta.succeed("touch /run/go")
    beta.wait_until_fails("systemctl is-active backup", timeout=60)
    return beta.succeed("cat /run/error")


with subtest("a backup replaces only an earlier backup"):
    wait_until_ok()
    for path in (BACKING, "/usr/local/lib/app", "/root"):
        refuse(beta, f"{BACKUP} {path}", "is not a backup")
    refuse(beta, f"{BACKUP} /missing/image", "does not exist")
    refuse(beta, f"{BACKUP} {DATA}/image", "would hide")
    for _ in range(2):
        run(beta, f"{BACKUP} /root/image")
    beta.succeed("hotspare volume restore data --dry-run --from /root/image", "test $(du -m /root/image | cut -f1) -lt 20")
    refuse(beta, f"({BACKUP} - > /dev/full)", "incomplete")

with subtest("an image needs only the space that it uses, and a timer waits for the replica"):
    beta.succeed("mount -t tmpfs -o size=1M none /mnt")
    refuse(beta, f"{BACKUP} /mnt/image", "space")
    beta.succeed("mount -o remount,size=38M /mnt; systemctl stop hotspare-replicate@data")
    beta.succeed(f"systemd-run -q --on-active=1 --timer-property=AccuracySec=1ms {BACKUP} /mnt/image; sleep 3; systemctl start hotspare-replicate@data")
    beta.wait_until_succeeds("test -e /mnt/image && umount /mnt", timeout=60)

with subtest("a stopped backup leaves no partial image"):
    wait_until_ok()
    started = "until [ -e /root/stopped.part ] || [ -e /root/stopped ]; do :; done"
    beta.succeed(f"{BACKUP} /root/stopped & {started}; kill $!; wait", timeout=60)
    beta.fail("test -e /root/stopped.part")

with subtest("replication continues when a backup is killed"):
    wait_until_ok()
    start_stalled_backup()
    beta.succeed("systemctl kill --signal=KILL backup")
    beta.wait_until_fails("ls -l /proc/$(systemctl show -P MainPID hotspare-replicate@data)/fd | grep snapshot", timeout=10)

with subtest("a restart of replication or a lack of space fails only the backup"):
    start_stalled_backup()
    state = "/var/lib/hotspare-replicate"
    beta.succeed(
        f"systemctl stop hotspare-replicate@data; cp -a {state} /run/state; mount -t tmpfs -o size=8M none {state}",
        f"cp -a /run/state/. {state}; systemctl start hotspare-replicate@data",
    )
    t.assertRegex(finish_backup(), "(?s)has stopped.*failed")
    wait_until_ok()
    with undisturbed(alpha, beta, "app"):
        start_stalled_backup()
        site.assert_intact()
        t.assertRegex(finish_backup(), "(?s)out of space.*failed")
    beta.succeed(f"mount -o remount,size=1G {state}")

with subtest("the standby stays OK, is verified and takes over during a backup"):
    start_stalled_backup()
    alpha.succeed(f"touch {DATA}/newer; sync -f {DATA}; sleep 4", "hotspare status", "hotspare volume verify data")
    alpha.crash()
    beta.wait_for_unit("app.service", timeout=60)
    t.assertNotIn("failed", finish_backup())
    run(beta, f"{BACKUP} /root/image")  # on a primary that is alone
    for image in ("image", "stream"):
        beta.succeed(f"cp /root/{image} /root/check; e2fsck -pE journal_only /root/check; e2fsck -fn /root/check")
    alpha.start()
    site.assert_intact()
    wait_until_ok()
    run(beta, "hotspare switchover")

with subtest("the only in-sync node loses power after a restore has overwritten its replica"):
    wait_until_ok()
    stall = 'case "$*" in *--first*) touch /run/written; sleep infinity;; esac'
    beta.succeed("mkdir /opt/stall")
    beta.copy_text("/opt/stall/hotspare-replicate", f'#!/bin/sh\n{stall}\nexec /usr/bin/hotspare-replicate "$@"\n')
    beta.succeed(f"chmod +x /opt/stall/*; systemd-run -q -E PATH=/opt/stall:$PATH {RESTORE}")
    beta.wait_for_file("/run/written", timeout=60)
    beta.crash()
    beta.wait_until_fails("test -e /var/lib/hotspare-gate/recovery.json", timeout=60)
    site.assert_intact().succeed(f"test -e {DATA}/newer")
    for node in site.nodes:
        t.assertIn(RESTORE, status(node))

with subtest("the repeated restore ends the warning, and needs no change of the files"):
    wait_until_ok()
    for node in site.nodes:
        node.succeed("mount --bind -o ro /etc/hotspare /etc/hotspare")
    run(beta, RESTORE)
    for node in site.nodes:
        node.succeed("umount /etc/hotspare; grep abandon /run/hotspare-config/active")
    site.forget_writes()
    site.assert_intact().fail(f"test -e {DATA}/newer")
    for node in site.nodes:
        t.assertNotIn("has not finished", status(node))

with subtest("a repair leaves no flag after a switchover, and can be ended after a reboot"):
    wait_until_ok()
    run(beta, "hotspare volume repair data")
    run(beta, "hotspare switchover")
    beta.wait_until_fails("test -e /run/hotspare-gate/default.maintenance", timeout=40)
    beta.crash()
    beta.wait_until_succeeds("(hotspare status || true) | grep PAUSED", timeout=30)
    t.assertIn("repair --done", status(beta))
    run(beta, "hotspare volume repair --done data")
    wait_until_ok()
    site.assert_intact()

with subtest("`resume` also ends a repair whose group has moved away"):
    run(beta, "hotspare volume repair data")
    run(beta, "hotspare switchover")
    beta.wait_until_fails("test -e /run/hotspare-gate/default.maintenance", timeout=40)
    run(beta, "hotspare resume")
    t.assertNotIn("repair --done", status(beta))
    wait_until_ok()
