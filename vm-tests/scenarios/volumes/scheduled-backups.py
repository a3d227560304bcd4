# One line makes a standby back a volume up. Status, the list and the metrics show the result, and the image restores.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
import json
import re

from fixtures.convergence import FILES, is_writing_to_volume, wait_for, writer_unit
from packages import logins

CONFIG = "/etc/hotspare/cluster.kdl"
DIRECTORY = "/var/backups/hotspare"
GROUP = f"""group default {{
    candidates alpha beta
    outage-budget "8s"
    unit wiki.service
    volume data {{
        backing "/var/lib/data.img"
        create size="64MiB"
        mount "/srv/data" type=ext4
        bind "/srv/data/wiki" "/var/lib/wiki"
        backup "{DIRECTORY}" every="1min" keep=2
    }}
}}
"""


def images(node):
    return node.succeed(f"ls {DIRECTORY}/data-2*.img 2>/dev/null || true").split()


def listed(node):
    return json.loads(node.succeed("hotspare volume list --json 2>/dev/null"))["volumes"][0]


for node in (alpha, beta, witness):
    head = re.split(r"^group ", (node.root / CONFIG[1:]).read_text(), flags=re.MULTILINE)[0]
    for path, text in (FILES | {"etc/systemd/system/wiki.service": writer_unit("wiki"), CONFIG[1:]: head + GROUP}).items():
        (node.root / path).parent.mkdir(parents=True, exist_ok=True)
        (node.root / path).write_text(text)
start_all()
logins(alpha, beta, witness)
wait_for("start", lambda: is_writing_to_volume(alpha, "wiki"), alpha, 120)
alpha.succeed("hotspare status --wait", "echo precious > /var/lib/wiki/page; sync /var/lib/wiki/page", timeout=330)
beta.succeed(f"mkdir -p {DIRECTORY}; echo mine > {DIRECTORY}/data-manual.img")

with subtest("only the standby makes the backups, and every node lists them"):
    early = images(alpha)
    first = beta.succeed("hotspare volume backup 2>/dev/null || { sleep 5; hotspare volume backup; }").split()[-1]
    wait_for("two later images", lambda: first not in images(beta), beta, 150)
    t.assertEqual((len(images(beta)), images(alpha)), (2, early))
    beta.succeed(f"test -s {DIRECTORY}/data-manual.img")
    for node in (alpha, beta, witness):
        volume = listed(node)
        t.assertEqual(volume["last_backup_node"], "beta")
        t.assertTrue(0 < volume["used_bytes"] < volume["size_bytes"] < 64 << 20, volume)
        t.assertRegex(node.succeed("hotspare volume list"), r"data +default +\S+ MiB +\S+ \w+ +alpha, beta +\d{4}-.* on beta")
    t.assertRegex(alpha.succeed("hotspare metrics"), r'hotspare_volume_last_backup_timestamp_seconds\{.*volume="data"\} 1\d{9}\n')

with subtest("a failure is reported everywhere, and deletes no image"):
    beta.succeed(f"mount --bind -o ro {DIRECTORY} {DIRECTORY}")
    kept = images(beta)
    witness.wait_until_succeeds("hotspare status --json | jq -e 'any(.[0].answers[].findings[]; .cause == \"backup\")'", timeout=90)
    t.assertRegex(alpha.fail("hotspare status"), r"DEGRADED .* lacks a current backup\n  reason: beta: .*Read-only")
    t.assertEqual(images(beta), kept)
    beta.succeed(f"umount {DIRECTORY}")
    alpha.succeed("hotspare status --wait 90s", timeout=120)

with subtest("a scheduled image restores the data, also of a stopped group"):
    alpha.succeed("rm /var/lib/wiki/page; sync /var/lib/wiki", f"sed -i 's/every=\"1min\"/every=\"1d\"/' {CONFIG}", "hotspare push --yes")
    beta.wait_until_fails("systemctl is-active hotspare-backup@data")
    beta.succeed("hotspare stop", "hotspare volume backup --to /root/stopped.img")
    t.assertNotIn("differ", beta.execute("hotspare doctor 2>&1")[1])
    beta.succeed(f"hotspare volume restore --from {images(beta)[0]} --yes 2>&1", timeout=300)
    t.assertEqual(beta.succeed("cat /var/lib/wiki/page"), "precious\n")
    beta.succeed("hotspare status --wait", timeout=330)

with subtest("a volume that fills its disks needs no growth"):
    t.assertIn('{"changed":false}', alpha.succeed("hotspare volume grow --yes --json"))

with subtest("a repair excludes the commands that would start the service or a failover"):
    t.assertEqual([json.loads(beta.succeed("hotspare volume repair --yes --json 2>/dev/null"))["changed"] for _ in range(2)], [True, False])
    alpha.wait_until_succeeds("(hotspare status || true) | grep 'run on beta: hotspare volume repair --done default'")
    for command in ("resume", "start", "restart", "volume repair --done"):
        t.assertIn("is being repaired", alpha.fail(f"hotspare {command} 2>&1"))
    beta.succeed("hotspare volume repair --done", "hotspare status --wait", timeout=330)

with subtest("a new directory is tried at once"):
    alpha.succeed("mkdir /var/backups/full; mount -t tmpfs -o size=256k full /var/backups/full")
    beta.succeed(f"sed -i 's|{DIRECTORY}|/var/backups/full|' {CONFIG}", "hotspare push --yes")
    beta.wait_until_succeeds("hotspare status --json | grep 'too little free space'")
    beta.succeed(f"sed -i 's|/var/backups/full|{DIRECTORY}|' {CONFIG}", "hotspare push --yes", "hotspare status --wait 90s", timeout=120)

with subtest("the primary makes the backup if it is alone"):
    alpha.crash()
    beta.wait_until_succeeds("hotspare volume list | grep 'alpha (not in sync)'")
    beta.succeed(f"rm {DIRECTORY}/data-2*", f"sed -i 's/every=\"1d\"/every=\"1min\"/' {CONFIG}", "hotspare apply")
    wait_for("backup", lambda: images(beta), beta, 90)
