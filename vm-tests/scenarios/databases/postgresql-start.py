# PostgreSQL recovers when it is killed during its start, although systemd then waits for its PID file without a timeout.
# If the first promotion fails, or the clone in strict mode, `hotspare setup --database` leaves
# the server writable as it was, and can be repeated.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
from databases.replicated import CONFIG, TIMEOUT
from databases.replicated_postgresql import Postgresql, sql

DROP_IN = "/etc/systemd/system/cluster-promote.service.d"

db = Postgresql([alpha, beta, witness], client)
db.create(alpha)

with subtest("the cluster is taken apart again"):
    alpha.succeed(f"mkdir {DROP_IN}")
    alpha.copy_text(f"{DROP_IN}/fail.conf", "[Service]\nExecStartPre=/bin/false\n")
    t.assertIn("was rolled back", alpha.fail(f"{db.setup} --witness witness", timeout=300))
    alpha.succeed(db.IS_WRITABLE)
    alpha.fail(db.IS_WAITING)
    t.assertEqual(db.rows(alpha), {0})
    for node in db.nodes:
        node.fail(f"test -e {CONFIG}", "systemctl is-active hotspare-arbiter hotspare-leased cluster-follow")

with subtest("in strict mode, a standby that cannot clone has the same effect"):
    alpha.succeed(f"rm -r {DROP_IN}")
    db.cut_replication(beta)
    t.assertIn("was rolled back", alpha.fail(f"{db.setup} --witness witness --strict", timeout=300))
    alpha.succeed(db.WRITE, timeout=30)
    t.assertEqual(sql(alpha, "SELECT count(*) FROM pg_replication_slots"), "0")
    db.restore_replication(beta)

with subtest("the same command succeeds once the cause is gone"):
    db.set_up()
    db.expect_protected(alpha)


def kill_during_start(node):
    """Kills the start, and leaves one process in the unit. With an empty cgroup, systemd usually fails the unit by itself."""
    node.succeed("systemd-run -q --collect --unit=leftover sleep infinity")
    leftover = node.succeed("systemctl show --value -p MainPID leftover").strip()
    node.succeed(f"systemctl stop {db.UNIT}; systemctl start --no-block {db.UNIT}")
    node.succeed("until pkill -STOP -x pg_ctlcluster; do :; done", timeout=TIMEOUT)
    processes = f"/sys/fs/cgroup$(systemctl show --value -p ControlGroup {db.UNIT})/cgroup.procs"
    node.succeed(f"echo {leftover} > {processes}; kill -KILL $(grep -vx {leftover} {processes}) || true")
    node.wait_until_succeeds(db.IS_READ_ONLY, timeout=30)
    node.succeed(f"journalctl -u {db.UNIT} | grep \"Can't open PID file\"")


with subtest("a standby that is killed during its start is started again"):
    kill_during_start(beta)
    db.expect_protected(alpha)

with subtest("a standby that is stopped during its start stays stopped"):
    slow = f"/run/systemd/system/{db.UNIT}.d/slow.conf"
    beta.succeed(f"printf '[Service]\\nExecStartPre=/bin/sleep 60\\n' | install -D /dev/stdin {slow}; systemctl daemon-reload")
    beta.succeed(f"systemctl stop {db.UNIT}; systemctl start --no-block {db.UNIT}")
    beta.wait_until_succeeds("pgrep -xf '/bin/sleep 60'", timeout=TIMEOUT)
    beta.succeed(f"systemctl stop {db.UNIT}; sleep 7")  # longer than the delay between two restarts
    t.assertEqual(beta.get_unit_property(db.UNIT, "ActiveState"), "failed")
    beta.succeed(f"rm {slow}; systemctl daemon-reload; systemctl start {db.UNIT}")
    db.expect_protected(alpha)

with subtest("a primary that is killed during its start fails over"):
    kill_during_start(alpha)
    db.expect_protected(beta)
