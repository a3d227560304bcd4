# Strict MariaDB replication recovers without an operator from lost acknowledgements of any statement, from failed clones,
# and from a schema change that blocks a clone. A standby that skips writes is not in sync.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
from databases.replicated import TIMEOUT, await_status, logged
from databases.replicated_mariadb import OPTIONS, Mariadb, await_waiter, holds, mariadb, sql

db = Mariadb([alpha, beta, witness], client)
db.create(alpha)
sql(alpha, "DELIMITER //\nCREATE PROCEDURE shop.twice() SQL SECURITY INVOKER BEGIN INSERT INTO orders VALUES (2); INSERT INTO orders VALUES (3); END//")
db.set_up("--strict")
db.expect_protected(alpha)
client.succeed("systemctl kill -s STOP writer")


def start(name: str, statement: str) -> None:
    """Starts a client on alpha that records its exit status."""
    alpha.copy_text(f"/root/{name}.sh", f"{mariadb(statement)} --comments; echo $? > /root/{name}\n")
    alpha.succeed(f"rm -f /root/{name}; systemd-run -q sh /root/{name}.sh")


def exit_status(name: str) -> int:
    return int(alpha.wait_until_succeeds(f"grep . /root/{name}", timeout=40))


for row, statement in enumerate(["/* app */ CALL shop.twice()", "CREATE TABLE shop.added (id INT)", "CREATE USER added"], start=10):
    with subtest(f"the acknowledgement of `{statement}` is lost: it completes after the standby reconnects"):
        completions = logged(alpha, "completing a commit")
        alpha.succeed("systemctl kill --kill-whom=main -s STOP cluster-promote")  # a stamp must not be one of the two groups
        sql(alpha, f"INSERT INTO shop.orders VALUES (-{row})")  # completes after all earlier commits
        with db.lose_acknowledgements(alpha, beta):
            start("first", statement)
            await_waiter(alpha, "")
            position = sql(alpha, "SELECT @@gtid_binlog_pos")
            start("second", f"INSERT INTO shop.orders (id) VALUES ({row})")
            alpha.wait_until_succeeds(holds(f"@@gtid_binlog_pos <> '{position}'"), timeout=20)
            alpha.succeed("systemctl kill --kill-whom=main -s CONT cluster-promote")
        t.assertEqual((exit_status("first"), exit_status("second")), (0, 0))
        db.await_in_sync(alpha, beta)
        t.assertLessEqual({2, 3, row}, db.rows(beta))
        t.assertGreater(logged(alpha, "completing a commit"), completions)
        t.assertEqual(logged(alpha, "cannot complete"), 0)

with subtest("a standby with a filter leaves the in-sync set, and its clone waits until the filter is removed"):
    beta.succeed(f"echo 'binlog_ignore_db = shop' >> {OPTIONS}; systemctl restart {db.UNIT}")
    await_status(alpha, "it cannot replicate from alpha: a clone would have the same filter")
    await_status(alpha, "binlog_ignore_db leaves writes out")
    db.await_in_sync(alpha)
    t.assertEqual(logged(beta, "cloning from"), 1)

with subtest("a waiting schema change fails the first clone, and is not acknowledged; the next clone succeeds"):
    start("change", "ALTER TABLE shop.added ADD note TEXT")
    await_waiter(alpha, "")
    beta.succeed(f"sed -i /binlog_ignore_db/d {OPTIONS}")
    t.assertNotEqual(exit_status("change"), 0)
    client.succeed("systemctl kill -s CONT writer")
    db.expect_protected(alpha)
    db.assert_has_all(beta)
    t.assertEqual(sql(alpha, "DESCRIBE shop.added"), sql(beta, "DESCRIBE shop.added"))
    t.assertEqual(logged(beta, "delaying the next clone by 5 s"), 1)

with subtest("a standby that ignores conflicts leaves the in-sync set, and failed clones are repeated with a growing delay"):
    beta.succeed("mv /usr/bin/mbstream /root")
    sql(beta, "SET GLOBAL slave_exec_mode = IDEMPOTENT")
    db.await_in_sync(alpha)
    beta.wait_until_succeeds("journalctl -u cluster-follow | grep 'delaying the next clone by 10 s'", timeout=TIMEOUT)
    beta.succeed("mv /root/mbstream /usr/bin")
    db.expect_protected(alpha)
    db.assert_has_all(beta)
