# `hotspare setup --database --strict` refuses an unsafe MariaDB and clones an existing replica. A commit never completes on
# one node alone. Overridden options and replication filters are refused, and a clone ignores the user's backup options.
# Writes resume after the standby's acknowledgements were lost.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
# lab-unhealthy: without its replica, the group has one candidate
from databases import situations
from databases.replicated import CONFIG, TIMEOUT, await_status, logged
from databases.replicated_mariadb import Mariadb, await_waiter, holds, mariadb, sql

db = Mariadb([alpha, beta, witness], client)

with subtest("setup refuses a third candidate, unsafe tables and accounts, and two databases with data"):
    t.assertIn("is an alias", alpha.fail(db.setup.replace("mariadb", "mysql") + " --witness witness"))
    t.assertIn("only two nodes", alpha.fail(db.setup))
    for node in (alpha, beta):
        sql(node, "CREATE DATABASE legacy; CREATE TABLE legacy.t (n INT) ENGINE = MyISAM; GRANT ALL ON *.* TO admin IDENTIFIED BY 'x'")
        sql(node, "CREATE PROCEDURE legacy.p() DELETE FROM legacy.t")
    refusal = alpha.fail(f"{db.setup} --witness witness")
    for reason in ("legacy.t would not survive a crash", "REVOKE READ_ONLY ADMIN", "beta has data and is not a replica"):
        t.assertIn(reason, refusal)
    t.assertIn("legacy.p could write to a standby", refusal)
    alpha.fail(f"test -e {CONFIG}")
    for node in (alpha, beta):
        sql(node, "DROP DATABASE legacy; DROP USER admin")
    sql(beta, "ALTER TABLE mysql.gtid_slave_pos ENGINE = Aria")
    t.assertIn("mysql.gtid_slave_pos would not survive a crash", alpha.fail(f"{db.setup} --witness witness"))
    sql(beta, "ALTER TABLE mysql.gtid_slave_pos ENGINE = InnoDB")

with subtest("setup refuses options that would override the adapter's, and filters"):
    beta.succeed("cp /etc/mysql/my.cnf /root/my.cnf")
    beta.succeed("printf '[mysqld]\\nrelay_log = own-relay\\nreplicate_ignore_db = audit\\n' >> /etc/mysql/my.cnf")
    refusal = alpha.fail(f"{db.setup} --witness witness")
    for reason in ("relay_log overrides", "replicate_ignore_db leaves writes out"):
        t.assertIn(reason, refusal)
    beta.succeed("cp /root/my.cnf /etc/mysql/my.cnf")
    beta.fail("ls /etc/mysql/mariadb.conf.d/zz-*")

for node in (alpha, beta):
    node.copy_text("/etc/mysql/conf.d/backup.cnf", "[mariadb-backup]\ndatabases-exclude = shop\nincremental-dir = /missing\n")
situations.adopt_in_strict_mode(db, "alpha will clone beta")
t.assertEqual(logged(alpha, "cloning"), 1)
db.assert_has_all(beta)


def start_insert(row: int) -> None:
    """Starts a client on alpha that records its output and exit status."""
    insert = mariadb(f"INSERT INTO shop.orders VALUES ({row})") + " -u shop -h 127.0.0.1"
    alpha.copy_text(f"/root/insert-{row}.sh", f"result=$({insert} 2>&1); echo $? $result > /root/insert-{row}\n")
    alpha.succeed(f"systemd-run -q sh /root/insert-{row}.sh")


def log_second_group(row: int) -> None:
    """Logs a row behind the commit group that is waiting."""
    position = sql(alpha, "SELECT @@gtid_binlog_pos")
    start_insert(row)
    alpha.wait_until_succeeds(holds(f"@@gtid_binlog_pos <> '{position}'"), timeout=TIMEOUT)


def expect_inserted(*rows: int) -> None:
    """Checks that the clients report success, and that writes resume without a restart, a clone or a missing row."""
    for row in rows:
        t.assertEqual(alpha.wait_until_succeeds(f"grep . /root/insert-{row}", timeout=TIMEOUT).strip(), "0")
    client.succeed("systemctl kill -s CONT writer")
    db.expect_protected(alpha)
    for node in (alpha, beta):
        db.assert_has_all(node)
        t.assertLessEqual(set(rows), db.rows(node))
    t.assertEqual((alpha.get_unit_property(db.UNIT, "InvocationID"), logged(beta, "cloning from")), (invocation, clones))


invocation = alpha.get_unit_property(db.UNIT, "InvocationID")
clones = logged(beta, "cloning from")

with subtest("the acknowledgements of two clients' commits are lost: both complete after the standby reconnects"):
    client.succeed("systemctl kill -s STOP writer")
    alpha.succeed("systemctl kill --kill-whom=main -s STOP cluster-promote")  # a stamp must not be one of the two groups
    alpha.succeed(mariadb("INSERT INTO shop.orders VALUES (10)"), timeout=TIMEOUT)  # completes after all earlier commits
    with db.lose_acknowledgements(alpha, beta):
        start_insert(11)
        await_waiter(alpha, "INSERT")
        log_second_group(12)
        alpha.succeed("systemctl kill --kill-whom=main -s CONT cluster-promote")
    expect_inserted(11, 12)

with subtest("the acknowledgements of a stamp and a client's commit are lost: both complete after the standby reconnects"):
    client.succeed("systemctl kill -s STOP writer")
    alpha.succeed(mariadb("INSERT INTO shop.orders VALUES (20)"), timeout=TIMEOUT)
    # The adapter sends no stamp to a standby that has stopped answering, so a row lock holds one back until then.
    alpha.succeed("systemd-run -q " + mariadb("BEGIN; SELECT * FROM mysql.hotspare_stamp WHERE replicated = 1 FOR UPDATE; DO SLEEP(600)"))
    blocker = alpha.wait_until_succeeds(mariadb("SELECT id FROM information_schema.processlist WHERE state = 'User sleep'") + " | grep .", timeout=TIMEOUT)
    alpha.wait_until_succeeds(holds("COUNT(*) FROM information_schema.processlist WHERE info LIKE 'REPLACE mysql.hotspare%'"), timeout=TIMEOUT)
    with db.lose_acknowledgements(alpha, beta):
        sql(alpha, f"KILL {blocker.strip()}")
        await_waiter(alpha, "REPLACE mysql.hotspare")
        log_second_group(21)
    expect_inserted(21)

with subtest("a standby that has had a filter is cloned, although the filter is gone"):
    sql(beta, "STOP SLAVE; SET GLOBAL replicate_wild_ignore_table = 'shop.audit'; START SLAVE")
    await_status(alpha, "replicated with a filter")
    sql(beta, "STOP SLAVE; SET GLOBAL replicate_wild_ignore_table = ''")
    clones = logged(beta, "cloning from")
    db.expect_protected(alpha)
    t.assertEqual(logged(beta, "cloning from"), clones + 1)

with subtest("a server does not start with an override on its command line"):
    beta.succeed("systemctl set-environment MYSQLD_OPTS=--skip-read-only")
    beta.fail(f"systemctl restart {db.UNIT}")
    beta.wait_until_succeeds(f"journalctl -u {db.UNIT} | grep 'read_only overrides'", timeout=TIMEOUT)
    beta.succeed("systemctl unset-environment MYSQLD_OPTS")
    db.expect_protected(alpha)

with subtest("a standby that skips errors starts, but is out of sync until it is cloned without the option"):
    clones = logged(beta, "cloning from")
    beta.succeed(f"systemctl set-environment MYSQLD_OPTS=--slave-skip-errors=1062; systemctl restart {db.UNIT}")
    await_status(alpha, "it cannot replicate from alpha")
    await_status(alpha, "slave_skip_errors leaves writes out")
    db.await_in_sync(alpha)
    beta.succeed(f"systemctl unset-environment MYSQLD_OPTS; systemctl restart {db.UNIT}")
    db.expect_protected(alpha)
    t.assertEqual(logged(beta, "cloning from"), clones + 1)

situations.release(db, alpha)
