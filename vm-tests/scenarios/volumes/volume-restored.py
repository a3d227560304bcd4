# Disks are restored from a backup, in the words of docs/volumes.md: that of the standby, that of the primary while both machines are
# off, and all of them. A copy that went back in time is noticed, compared as a whole, and does not lead before.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"; hold-down "2s"
import shutil

from volumes import acknowledged, make_copies, nothing_is_lost, wait_equal, wait_writes

FILE = "/etc/hotspare/cluster.kdl"
IMAGE, BACKUP = "/var/lib/data.img", "/var/lib/backup.img"

make_copies(alpha, beta)
start_all()
alpha.wait_for_unit("cluster-up.service")
wait_equal(alpha, beta)
wait_writes(alpha)

with subtest("a backup is made on the standby, while the volume is written to"):
    beta.succeed("systemctl stop hotspare-replicate@data")
    beta.succeed(f"cp --sparse=always {IMAGE} {BACKUP}; touch -r {IMAGE} {BACKUP}")
    beta.succeed("mkdir /root/state; cp -a /var/lib/hotspare* /root/state")
    beta.succeed("systemctl start hotspare-replicate@data")
    wait_equal(alpha, beta)
    wait_writes(alpha)
    beta.fail("journalctl -o cat -u hotspare-replicate@data | grep 'was rolled back'")

with subtest("the standby's disk is restored: all of it is compared, and then it can lead"):
    beta.succeed("systemctl stop hotspare-replicate@data")
    beta.succeed(f"cp --sparse=always {BACKUP} {IMAGE}")
    beta.succeed("systemctl start hotspare-replicate@data")
    beta.wait_until_succeeds("journalctl -o cat -u hotspare-replicate@data | grep 'was rolled back, according to alpha'")
    wait_equal(alpha, beta)
    alpha.succeed("hotspare-replicate verify data")
    alpha.succeed("hotspare switchover")
    beta.wait_for_unit("cluster-up.service")
    nothing_is_lost(beta, acknowledged(alpha))
    wait_equal(beta, alpha)

with subtest("the primary's disk and its /var/lib are restored while both machines are off: back alone it does not lead, and the other one has everything"):
    before = wait_writes(beta)
    for node in (alpha, beta):
        node.freeze()  # both copies count when the power goes
    for node in (alpha, beta):
        node.crash()
    shutil.copy2(beta.root / BACKUP[1:], beta.root / IMAGE[1:])  # a snapshot keeps the time, so only the voters can tell
    shutil.copytree(beta.root / "root/state", beta.root / "var/lib", dirs_exist_ok=True)
    beta.start()
    beta.wait_until_succeeds("journalctl -b -o cat -u hotspare-replicate@data | grep 'cannot promote .* was rolled back'", timeout=90)
    beta.fail("systemctl is-active writer.service")
    alpha.start()
    alpha.wait_for_unit("cluster-up.service", timeout=90)
    nothing_is_lost(alpha, max(before, acknowledged(beta)))
    wait_equal(alpha, beta, ready=False)
    knows = '.groups[] | select(.name == "default") | .role == "standby" and (.copies | index("beta")) != null'
    beta.wait_until_succeeds(f"hotspare status --json | jq -e '{knows}'")
    for old, new in ((alpha, beta), (beta, alpha)):  # the first switchover ends beta's backoff after its failed promotion
        new.succeed("hotspare switchover")
        new.wait_for_unit("cluster-up.service")
        nothing_is_lost(new, acknowledged(old))
        wait_equal(new, old)
    wait_writes(alpha)

with subtest("all copies go back to the backup: nobody leads before an operator has said so"):
    for node in (beta, alpha):
        node.succeed("systemctl stop cluster-primary.target cluster-standby.target hotspare-replicate@data")
    beta.succeed(f"cp --sparse=always {BACKUP} {IMAGE}")
    beta.succeed("systemctl start hotspare-replicate@data cluster-standby.target")
    beta.wait_until_succeeds("hotspare-replicate status data | grep 'hotspare force --volume'", timeout=60)
    beta.wait_until_succeeds("hotspare status --json | jq -e '.groups[] | select(.name == \"default\").holder == null'")
    beta.succeed("hotspare force --yes --volume data --reason 'back to the backup of last night'")
    for node in (alpha, witness):
        node.copy_text(FILE, beta.succeed(f"cat {FILE}"))
        node.succeed("hotspare apply")
    beta.wait_for_unit("cluster-up.service", timeout=120)
    alpha.succeed("systemctl start hotspare-replicate@data cluster-standby.target")
    wait_equal(beta, alpha)
    wait_writes(beta)
