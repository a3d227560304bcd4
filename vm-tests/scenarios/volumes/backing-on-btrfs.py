# The space of a backing file on btrfs stays reserved, so the volume accepts writes when that file system is full.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
from fixtures.convergence import FILES

CONFIG = "/etc/hotspare/cluster.kdl"
VOLUME = 'volume "data" {\\nbacking "/srv/root/data.img"\\ncreate size="64MiB"\\nmount "/srv/data" type="ext4"\\n}'
OVERWRITE = "dd if=/dev/urandom of=/srv/data/file bs=1M count=40 conv=notrunc,fsync"

for node in (alpha, beta):
    for path, text in FILES.items():
        (node.root / path).parent.mkdir(parents=True, exist_ok=True)
        (node.root / path).write_text(text)
start_all()
alpha.succeed("hotspare status --wait 60s", timeout=90)
for node in (alpha, beta):
    node.succeed("truncate -s 256M /var/lib/root.img; mkfs.btrfs -q /var/lib/root.img; mkdir /srv/root; mount /var/lib/root.img /srv/root")
for node in (witness, beta, alpha):
    node.succeed(f"sed -i 's|unit \"nginx.service\"|&; {VOLUME}|' {CONFIG}; hotspare apply")
alpha.wait_until_succeeds("mountpoint /srv/data", timeout=90)
alpha.succeed("hotspare status --wait 60s", OVERWRITE, timeout=90)

with subtest("both replicas are overwritten on a full file system"):
    for node in (alpha, beta):
        t.assertIn("No space left", node.fail("dd if=/dev/urandom of=/srv/root/filler bs=1M conv=fsync 2>&1"))
    alpha.succeed(OVERWRITE, OVERWRITE)
    for node in (alpha, beta):
        node.fail("journalctl -u hotspare-replicate@data | grep 'No space left'")
        node.succeed("rm /srv/root/filler")
    alpha.succeed("hotspare status --wait 90s", timeout=120)
