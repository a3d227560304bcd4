# An import lets the services finish their start. It neither fails one, nor lets a queued one begin during its last copy.
# lab-packages: libnbd-bin fuse3 e2fsprogs rsync
from fixtures.convergence import FILES, assert_nothing_lost, is_writing_to_volume, wait_for, writer_unit

CONFIG = "/etc/hotspare/cluster.kdl"
VOLUME = 'volume "data" {\nbacking "/var/lib/data.img"\ncreate size="96MiB"\nmount "/srv/data" type="ext4"\n@BIND\n}'
GROUP = f'group "default" {{\ncandidates alpha beta\noutage-budget "8s"\nunit slow.service\nunit wiki.service\n{VOLUME}\n}}\n'
TEXT = (alpha.root / CONFIG[1:]).read_text().split("group")[0] + GROUP
UNITS = {
    "etc/systemd/system/wiki.service": writer_unit("wiki"),
    "etc/systemd/system/slow.service": "[Service]\nExecStartPre=/bin/sh -c 'while test -e /run/wait; do sleep 0.1; done'\nExecStart=sleep infinity\n",
}

for node in (alpha, beta, witness):
    for path, text in (FILES | UNITS | {CONFIG[1:]: TEXT.replace("@BIND", "")}).items():
        (node.root / path).parent.mkdir(parents=True, exist_ok=True)
        (node.root / path).write_text(text)
start_all()
alpha.wait_until_succeeds("mountpoint /srv/data && hotspare status --wait 10s", timeout=120)

beta.succeed("touch /run/wait", "systemd-run --collect hotspare switchover --to beta")
beta.wait_until_succeeds("systemctl show -P ActiveState slow | grep -x activating")
# Only the primary has data to import.
alpha.succeed("rm -r /var/lib/wiki /var/log/acknowledged/wiki")
beta.succeed("mkdir -p /var/lib/wiki; echo old > /var/lib/wiki/page")
for node in (witness, alpha, beta):
    node.copy_text(CONFIG, TEXT.replace("@BIND", 'bind "/srv/data/wiki" "/var/lib/wiki"'))
    node.succeed("hotspare apply")
beta.wait_until_succeeds("find /srv/data -name page | grep .", timeout=60)
beta.succeed("for n in $(seq 20); do systemctl show -P ActiveState slow | grep -x activating || exit; sleep 0.25; done")

beta.succeed("rm /run/wait")
wait_for("writing", lambda: is_writing_to_volume(beta, "wiki"), beta)
beta.succeed("hotspare status --wait 60s", "grep old /var/lib/wiki/page", timeout=90)
assert_nothing_lost("wiki", beta, beta)
