# With default settings, PostgreSQL and a writer of plain files continue after a backup's freeze, as they do on one machine.
# lab-stock: trixie postgresql rsync e2fsprogs xfsprogs btrfs-progs kmod
# lab-machines: alpha beta
# lab-slow: yes
from databases.stock_postgresql import DATA, SETUP, UNIT, assert_no_commit_lost, prepare, start_writer
from fixtures.hiccups import protected

FILES = f"""[Service]
ExecStart=bash -ec 'while sleep 0.5; do echo line >> {DATA}/lines; sync {DATA}/lines; done'
"""
# Like a guest agent, it freezes every local file system, beginning with the last mount.
FREEZE = """mounts=$(findmnt -n -l -t ext4 -o TARGET)
for mount in $(tac <<< "$mounts"); do fsfreeze --freeze $mount; done
sleep $1
for mount in $mounts; do fsfreeze --unfreeze $mount; done
"""
PROCESSES = f"systemctl show -p Id,MainPID,ActiveState {UNIT} files.service"

for node in (alpha, beta):
    (node.root / "etc/systemd/system/files.service").write_text(FILES)
    (node.root / "usr/local/lib/freeze").write_text(FREEZE)
start_all()
prepare(alpha, beta, witness)
start_writer(client)


def assert_survives_freeze(seconds, primary, *others):
    before = primary.succeed(PROCESSES)
    for node in (primary, *others):
        node.succeed(f"systemd-run -q -u freeze -r -p Type=oneshot --no-block bash -e /usr/local/lib/freeze {seconds}")
    for node in (primary, *others):
        node.wait_for_unit("freeze.service", timeout=seconds + 60)
        node.succeed("systemctl stop freeze")
    assert_no_commit_lost(client, primary)
    lines = int(primary.succeed(f"wc -l < {DATA}/lines"))
    primary.wait_until_succeeds(f"test $(wc -l < {DATA}/lines) -gt {lines}")
    t.assertEqual(primary.succeed(PROCESSES), before)


with subtest("control: one machine"):
    alpha.succeed("systemctl start files")
    assert_survives_freeze(8, alpha)

alpha.succeed(f"{SETUP} --unit files.service --witness witness --data {DATA} --size 256M 2>&1", timeout=600)

with subtest("the primary is frozen"):
    primary, standby = protected(alpha, beta)
    assert_survives_freeze(8, primary)

with subtest("both are frozen"):
    protected(alpha, beta)
    assert_survives_freeze(20, primary, standby)

with subtest("the primary is frozen during a pause"):
    protected(alpha, beta)
    primary.succeed("hotspare pause")
    assert_survives_freeze(40, primary)
    primary.succeed("hotspare resume")
    t.assertIs(protected(alpha, beta)[0], primary)
