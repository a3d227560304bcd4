# A volume that is not created yet waits, and `create --if-blank` never makes a replaced disk the source.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"; outage-budget "10s"; hold-down "1s"
from volumes import WRITER, acknowledged, nothing_is_lost, wait_equal, wait_writes

DAEMON = "hotspare-replicate@data"
CREATE = "truncate -s 64M /var/lib/data.img; hotspare-replicate create data --if-blank"

for node in (alpha, beta):
    (node.root / "etc/systemd/system/writer.service").write_text(WRITER)
for node in (witness, alpha, beta):
    node.start()

with subtest("the daemon waits for its replica and continues by itself"):
    for node in (alpha, beta):
        node.wait_until_succeeds(f"systemctl show -P StatusText {DAEMON} | grep 'to be created'")
        node.succeed(f"systemctl is-active {DAEMON}")
    alpha.succeed(f"{CREATE} --first")
    beta.succeed(CREATE)
    wait_equal(alpha, beta)
    t.assertIn("nothing to do", alpha.succeed(f"{CREATE} --first"))

with subtest("the first node resyncs after losing its disk and its state"):
    wait_writes(alpha)
    alpha.succeed("hotspare switchover")
    alpha.succeed(f"systemctl stop {DAEMON}; rm /var/lib/data.img /var/lib/hotspare-replicate/*; systemctl start {DAEMON}")
    t.assertIn("ignoring --first", alpha.succeed(f"{CREATE} --first"))
    wait_equal(beta, alpha)
    wait_writes(beta)
    beta.succeed("hotspare switchover")
    nothing_is_lost(alpha, acknowledged(beta))

with subtest("a backing that was modified while its daemon was stopped is resynced"):
    MODIFIED = f"journalctl -o cat -u {DAEMON} | grep 'data.img was modified outside hotspare'"
    wait_equal(alpha, beta)
    beta.succeed(f"systemctl restart {DAEMON}")
    wait_equal(alpha, beta)
    beta.fail(MODIFIED)
    beta.succeed(f"systemctl stop {DAEMON}; dd if=/dev/urandom of=/var/lib/data.img bs=4K seek=11000 count=1 conv=notrunc; systemctl start {DAEMON}")
    beta.wait_until_succeeds(MODIFIED)
    wait_equal(alpha, beta)
    alpha.succeed("hotspare-replicate verify data")
