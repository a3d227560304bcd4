# After a full stop, a cluster that is too old for a rolling upgrade opens with its data, its revisions and its backup.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-release: 0.6.0
# lab-slow: yes
import first
from data_site import DATA, SETUP, DataSite, run
from fixtures.upgrade import CONFIG, assert_refused, released_packages, stop_cluster
from manual_pair import epoch
from packages import build, install
from volumes import wait_equal

NAMES = "hotspare_*.deb ./hotspare-monitor_*.deb ./hotspare-volumes_*.deb"
nodes = (alpha, beta, witness)
new = build("1.0")
for node in nodes:
    first.remove_files(node, first.current(node))
site = DataSite(*nodes)


def expect_protected():
    for node in nodes:
        node.wait_until_succeeds("hotspare status", timeout=120)
    primary = site.assert_intact()
    standby = beta if primary is alpha else alpha
    wait_equal(primary, standby)
    return primary, standby


with subtest("the release creates a volume, a backup and two revisions"):
    witness.succeed(f"sed -i /^defaults/d {CONFIG}")
    for node in nodes:
        install(node, released_packages("0.6.0"), NAMES)
    run(witness, f"{SETUP} --data {DATA} --size 40M")
    expect_protected()
    alpha.succeed(f"echo saved > {DATA}/note; sync {DATA}/note")
    run(beta, "hotspare volume backup data --to /root/backup.img")
    alpha.succeed(f"echo current > {DATA}/note", f"sed -i '/^ *candidates /a moves-per-hour 21' {CONFIG}")
    run(alpha, "hotspare push --yes")
    expect_protected()
    before = epoch(alpha)

with subtest("the running primary refuses"):
    assert_refused(alpha, new, NAMES, "Upgrade with a full stop")

with subtest("each stopped node is upgraded, and stays stopped"):
    stop_cluster(*nodes)
    for node in nodes:
        install(node, new, NAMES)
        node.fail("pgrep '^hotspare'")

with subtest("the cluster starts with all of its data"):
    for node in nodes:
        node.shutdown()
        node.start()
    primary, standby = expect_protected()
    t.assertGreater(epoch(primary), before)
    primary.succeed(f"grep -x current {DATA}/note", "hotspare volume verify data")

with subtest("a revision of the release is restored"):
    run(alpha, "hotspare config rollback --yes")
    beta.fail(f"grep moves-per-hour {CONFIG}")
    primary, standby = expect_protected()

with subtest("the standby takes over"):
    primary.crash()
    standby.wait_for_unit("app.service", timeout=60)
    primary.start()
    expect_protected()

with subtest("the backup of the release is restored"):
    run(beta, "hotspare volume restore data --from /root/backup.img --yes")
    site.forget_writes()
    expect_protected()[0].succeed(f"grep -x saved {DATA}/note")
