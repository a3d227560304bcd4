# A file that a service has closed without flushing it is on the new primary half a second later. One that a primary
# accepts while it loses its network is kept on that node, and status says where.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
import time

from data_site import DATA, SETUP, DataSite, run

KEPT = "/var/lib/hotspare-gate/default.unreplicated"
# As a web server stores an upload: it writes a temporary file, closes it, renames it and then answers.
UPLOADS = f"""[Service]
ExecStart=/bin/bash -ec 'while n=$$EPOCHREALTIME; do echo $$n > {DATA}/new; mv {DATA}/new {DATA}/upload-$$n; echo $$n >> /root/acknowledged; sleep 0.05; done'
"""


def acknowledged(node):
    return set((node.root / "root/acknowledged").read_text().split())


def stored(node, directory):
    return set(node.succeed(f"find {directory} -name 'upload-*' -exec cat {{}} + || true").split())


for node in (alpha, beta):
    node.system_calls = ["fanotify_init", "fanotify_mark", "open_by_handle_at"]
DataSite(alpha, beta, witness)
for node in (alpha, beta):
    node.copy_text("/etc/systemd/system/app.service", UPLOADS)
    node.succeed("systemctl daemon-reload")
alpha.succeed("systemctl stop app; : > /root/acknowledged; systemctl start app")
run(alpha, f"{SETUP} --data {DATA} --size 64M --exclude /root --yes")
alpha.wait_until_succeeds("hotspare status", timeout=60)
alpha.succeed("systemctl is-active hotspare-writeback@srv-data.service")
t.assertNotIn("cannot watch", alpha.succeed("journalctl -u 'hotspare-writeback@*'"))

with subtest("a power cut loses no file that was closed half a second earlier"):
    time.sleep(3)
    closed = acknowledged(alpha)
    time.sleep(0.5)
    alpha.crash()
    beta.wait_for_unit("app.service")
    t.assertEqual(closed - stored(beta, DATA), set())
    alpha.start()
    beta.wait_until_succeeds("hotspare status", timeout=90)

with subtest("a primary that loses its network keeps what it could not replicate"):
    beta.succeed(f"test ! -e {KEPT}")
    earlier = acknowledged(beta)
    beta.block()
    time.sleep(1)
    closed = acknowledged(beta)
    alpha.wait_for_unit("app.service")
    lost = closed - stored(alpha, DATA)
    t.assertTrue(lost, "the service has accepted nothing after the cut")
    t.assertEqual(lost - stored(beta, KEPT), set())
    t.assertLess(len(lost & earlier), 10)

with subtest("status names the files until they are deleted"):
    beta.unblock()
    alpha.wait_until_succeeds(f"hotspare status | tr -s ' \\n' ' ' | grep 'are kept in {KEPT}'", timeout=120)
    beta.fail(f"runuser -u nobody -- ls {KEPT}")
    beta.succeed(f"rm -r {KEPT}")
