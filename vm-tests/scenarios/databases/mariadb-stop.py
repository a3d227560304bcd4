# Stopping a MariaDB primary acknowledges no commit that is waiting for the standby. With a healthy standby, the stop is clean.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
# lab-unhealthy: the database adapter is removed from one node
from databases import situations
from cluster import REPO
from databases.replicated import TIMEOUT, await_status, logged
from databases.replicated_mariadb import Mariadb, holds, mariadb, sql

db = Mariadb([alpha, beta, witness], client)
situations.start(db)
alpha.copy_from_host(str(REPO / "vm-tests/driver/databases/stalled_commits.py"), "/usr/local/lib/stalled_commits.py")
alpha.succeed("install -D -t /usr/local/lib/databases /usr/local/lib/commit_writer.py")
term = alpha.succeed("hotspare-lease show default")


def start_again() -> None:
    """Checks that the stop has neither dropped the standby nor caused a failover."""
    await_status(alpha, "is not writable")
    alpha.succeed("hotspare-lease in-sync default | grep \"in_sync=.*beta\"", f"systemctl start {db.UNIT}", timeout=TIMEOUT)
    db.expect_protected(alpha)
    t.assertEqual(alpha.succeed("hotspare-lease show default"), term)


def stop_with_stalled_commits(command: str) -> None:
    client.succeed("systemctl kill -s STOP writer")
    sql(alpha, "DELETE FROM shop.orders WHERE id BETWEEN 1000 AND 1999; SET GLOBAL max_connections = 1000")
    alpha.succeed("systemctl kill --kill-whom=main -s STOP cluster-promote")  # it would drop the standby
    sql(alpha, "CREATE OR REPLACE TABLE shop.barrier (n INT)")  # the last stamp completes first
    db.cut_replication(beta)
    t.assertIn("acknowledged: []", alpha.succeed(f"python3 -S /usr/local/lib/stalled_commits.py {command}", timeout=TIMEOUT))
    db.restore_replication(beta)
    client.succeed("systemctl kill -s CONT writer")


with subtest("a session that holds a write lock does not prevent a clean stop"):
    sql(alpha, "CREATE TABLE shop.locked (n INT)")
    alpha.succeed("systemd-run -q " + mariadb("LOCK TABLES shop.locked WRITE; DO SLEEP(1000)"))
    alpha.wait_until_succeeds(holds("COUNT(*) FROM information_schema.processlist WHERE state = 'User sleep'"))
    alpha.succeed(f"systemctl stop {db.UNIT}", timeout=TIMEOUT)
    t.assertEqual(alpha.get_unit_property(db.UNIT, "Result"), "success")
    start_again()

with subtest("`systemctl stop` acknowledges no waiting commit"):
    stop_with_stalled_commits(f"systemctl stop {db.UNIT}")
    t.assertEqual(alpha.get_unit_property(db.UNIT, "Result"), "signal")
    alpha.succeed("systemctl kill --kill-whom=main -s CONT cluster-promote")
    start_again()

with subtest("leaving the primary role acknowledges no waiting commit, and needs no clone"):
    # The stop job of the paused adapter continues it, with SIGTERM already pending.
    stop_with_stalled_commits("systemctl start cluster-standby.target")
    db.await_commits()
    db.expect_protected(db.primary())
    t.assertEqual(logged(alpha, "cloning"), 0)

with subtest("the adapter's package is not removed until a slow group has stopped"):
    old = db.primary()
    old.succeed("mkdir -p /run/systemd/system/cluster-address-1.service.d")
    old.copy_text("/run/systemd/system/cluster-address-1.service.d/slow.conf", "[Service]\nExecStop=sleep 2\n")
    old.copy_text("/root/prerm", (REPO / "packaging/deb/databases.prerm").read_text())
    old.succeed("systemctl daemon-reload")
    t.assertEqual(old.succeed("sh /root/prerm remove 2>/dev/null; systemctl is-active cluster-demote.service || true", timeout=TIMEOUT).strip(), "inactive")
    db.await_commits()
    db.assert_has_all(beta if old is alpha else alpha)
