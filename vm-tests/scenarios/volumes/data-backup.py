# A backup is consistent whatever restarts replication, and a restore or repair that a reboot interrupts is shown and recovers.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
from data_site import BACKING, DATA, SETUP, DataSite, refuse, run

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
    beta.succeed(f"rm -f /root/stream; systemd-run -q --collect --unit=backup sh -c '{BACKUP} - | ({reader}) > /root/stream'")
    beta.wait_until_succeeds("test -s /root/stream", timeout=20)


with subtest("a backup replaces only an earlier backup"):
    wait_until_ok()
    refuse(alpha, f"{BACKUP} /root/image", "on a standby")
    for path in (BACKING, "/usr/local/lib/app", "/root"):
        refuse(beta, f"{BACKUP} {path}", "is not a backup")
    refuse(beta, f"{BACKUP} /missing/image", "does not exist")
    refuse(beta, f"{BACKUP} {DATA}/image", "would hide")
    for _ in range(2):
        t.assertIn("cannot take over", run(beta, f"{BACKUP} /root/image"))
    beta.succeed("hotspare volume restore data --dry-run --from /root/image", "test $(du -m /root/image | cut -f1) -lt 20")
    refuse(beta, f"({BACKUP} - > /dev/full)", "incomplete")

with subtest("a stopped backup leaves no partial image"):
    wait_until_ok()
    started = "until [ -e /root/stopped.part ] || [ -e /root/stopped ]; do :; done"
    beta.succeed(f"{BACKUP} /root/stopped & {started}; kill $!; wait", timeout=60)
    beta.fail("test -e /root/stopped.part")

with subtest("replication continues when a backup is killed"):
    wait_until_ok()
    start_stalled_backup()
    alpha.wait_until_succeeds("(hotspare status || true) | grep 'a backup of volume data is running'", timeout=15)
    t.assertNotIn("unusable", status(beta))
    beta.succeed("systemctl kill --signal=KILL backup")
    wait_until_ok()

with subtest("a restart of replication does not tear the image"):
    start_stalled_backup()
    frozen = beta.succeed(f"cksum < {BACKING}")
    beta.succeed("systemctl restart hotspare-replicate@data", "hotspare apply")
    alpha.succeed(f"touch {DATA}/newer")
    site.assert_intact()
    beta.succeed("touch /run/go")
    beta.wait_until_fails("systemctl is-active backup", timeout=60)
    t.assertEqual(beta.succeed("cksum < /root/stream"), frozen)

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

with subtest("the repeated restore ends the warning"):
    wait_until_ok()
    run(beta, RESTORE)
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
