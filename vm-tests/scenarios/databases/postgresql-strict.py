# `hotspare setup --database --strict` refuses a rival database and adopts an existing replica. With three candidates, commits
# continue while one standby is in sync, and never complete on one node alone.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
# lab-unhealthy: without its replica, the group has one candidate
from databases import situations
from databases.replicated import CONFIG, await_status, logged
from databases.replicated_postgresql import Postgresql, sql

gamma = witness
db = Postgresql([alpha, beta, gamma], client, candidates=3)
db.create(beta)

with subtest("setup refuses two databases with data, differing settings, and a recovery target"):
    sql(beta, "ALTER SYSTEM SET recovery_target_time = '2020-01-01'")
    sql(gamma, "CREATE TABLE precious ()", "postgres")
    alpha.succeed("echo 'max_connections = 50' >> /etc/postgresql/17/main/postgresql.conf")
    refusal = alpha.fail(db.setup)
    t.assertIn("witness has data and is not a replica of beta", refusal)
    t.assertIn("max_connections differs", refusal)
    t.assertIn("ALTER SYSTEM RESET recovery_target_time", refusal)
    sql(beta, "ALTER SYSTEM RESET recovery_target_time")
    alpha.fail(f"test -e {CONFIG}")
    alpha.succeed("sed -i '$d' /etc/postgresql/17/main/postgresql.conf")
    gamma.succeed(f"systemctl stop {db.UNIT}; mv {db.DATA} /root/precious")

with subtest("release does not promote a replica that hotspare has never managed"):
    db.make_replica(alpha, beta)
    alpha.succeed(f"hotspare-database release {db.UNIT}", db.IS_READ_ONLY)

with subtest("setup refuses to empty an unlogged table, unless it is named"):
    sql(beta, "CREATE UNLOGGED TABLE sessions AS SELECT 1 AS id; CREATE UNLOGGED TABLE empty (id int)")
    t.assertRegex(alpha.fail(db.setup), r"add: --exclude shop.public.sessions\s*$")
    t.assertEqual(sql(beta, "SELECT id FROM sessions").strip(), "1")

with subtest("setup adopts an existing replica without cloning it"):
    output = db.set_up("--strict --exclude shop.public.sessions")
    t.assertIn("alpha is already a replica", output)
    db.expect_protected(beta)
    t.assertEqual((logged(alpha, "cloning"), logged(gamma, "cloning from beta")), (0, 1))

with subtest("one standby is lost: commits continue"):
    db.cut_replication(gamma)
    db.await_in_sync(beta, alpha)
    db.expect_primary(beta)

with subtest("both are lost: commits wait, and status is DOWN"):
    db.cut_replication(alpha)
    db.await_in_sync(beta)
    await_status(beta, "writes wait in strict mode")
    db.await_blocked_write(beta)
    db.assert_has_all(alpha)
    db.restore_replication(alpha)
    db.await_in_sync(beta, alpha)
    db.expect_primary(beta)

with subtest("the primary dies: only the standby in sync takes over, and commits wait for the other one"):
    beta.crash()
    db.await_in_sync(alpha)
    db.await_blocked_write(alpha)
    db.restore_replication(gamma)
    db.expect_primary(alpha)
    beta.start()
    db.expect_protected(alpha)

with subtest("the database crashes on the primary: the group fails over"):
    alpha.succeed(f"systemctl kill -s KILL {db.UNIT}")
    db.expect_primary(beta)
    db.await_in_sync(beta, gamma, alpha)

situations.release(db, beta)
