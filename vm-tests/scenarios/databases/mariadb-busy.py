# A MariaDB server that is busy is neither stopped nor given up. A changed password and exhausted connections are reported.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated import TIMEOUT, await_status, logged
from databases.replicated_mariadb import Mariadb, holds, sql

db = Mariadb([alpha, beta, witness], client)
sql(alpha, "INSTALL SONAME 'simple_password_check'")
t.assertIn("simple_password_check would reject", alpha.fail(f"{db.setup} --witness witness"))
sql(alpha, "UNINSTALL SONAME 'simple_password_check'")
situations.start(db)

with subtest("exhausted connections are reported and cause no failover"):
    sql(alpha, "SET GLOBAL max_connections = 12")
    situations.exhaust_connections(db, "mariadb --skip-ssl -h 127.0.0.1 -u shop shop", 10)
    sql(alpha, "SET GLOBAL max_connections = DEFAULT")

with subtest("a changed password is reported until it is stored"):
    change, store = db.procedure("Change MariaDB's administrator password")
    alpha.succeed("printf '[mariadb-dump]\\nquick\\n' > /root/.my.cnf")
    change()
    await_status(witness, "a promotion could not log in")
    store()
    alpha.succeed("grep -x quick /root/.my.cnf")
    witness.wait_until_succeeds("hotspare status", timeout=TIMEOUT)

with subtest("a switchover waits for a parallel worker while the primary still serves"):
    sql(beta, "STOP SLAVE SQL_THREAD; SET GLOBAL slave_parallel_threads = 2; START SLAVE")
    db.expect_protected(alpha)
    # Without other commits, the SQL thread is idle.
    client.succeed("systemctl kill -s STOP writer")
    sql(alpha, "CREATE TABLE shop.parallel (id int); SET binlog_format = STATEMENT; INSERT INTO shop.parallel VALUES (SLEEP(IF(@@hostname = 'alpha', 0, 20)))")
    beta.succeed("systemd-run -q hotspare switchover --to beta")
    beta.wait_until_succeeds(holds("COUNT(*) FROM information_schema.processlist WHERE state = 'User sleep' AND time >= 10"), timeout=TIMEOUT)
    alpha.succeed("systemctl is-active cluster-primary.target", db.IS_WRITABLE)
    client.succeed("systemctl kill -s CONT writer")
    db.expect_protected(beta)
    db.switch_to(alpha)

with subtest("the promotion waits for a statement that takes the standby 45 s"):
    invocation = beta.get_unit_property(db.UNIT, "InvocationID")
    sql(alpha, "CREATE TABLE shop.slow (id int); SET binlog_format = STATEMENT; INSERT INTO shop.slow VALUES (SLEEP(IF(@@hostname = 'alpha', 0, 45)))")
    alpha.crash()
    db.expect_primary(beta)
    t.assertEqual(sql(beta, "SELECT id FROM shop.slow"), "0")

with subtest("a backup locks the only server for 45 s"):
    t.assertEqual(sql(beta, "FLUSH TABLES WITH READ LOCK; SELECT SLEEP(45)"), "0")
    db.expect_primary(beta)
    t.assertEqual(beta.get_unit_property(db.UNIT, "InvocationID"), invocation)
    t.assertEqual(logged(beta, "is writable in epoch"), 2)
