# `hotspare setup --database --strict` refuses a rival database and adopts an existing replica. With three candidates, commits
# continue while one standby is in sync, and never complete on one node alone.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
from replicated_postgresql import CONFIG, DATA, SETUP, UNIT, Database, await_sql, await_status, cut_replication, logged, restore_replication, sql

gamma = witness
db = Database([alpha, beta, gamma], client, candidates=3)
db.create(beta)

with subtest("setup refuses two databases with data, and differing settings"):
    sql(gamma, "CREATE TABLE precious ()", "postgres")
    alpha.succeed("echo 'max_connections = 50' >> /etc/postgresql/17/main/postgresql.conf")
    refusal = alpha.fail(SETUP)
    t.assertIn("witness has data and is not a replica of beta", refusal)
    t.assertIn("max_connections differs", refusal)
    alpha.fail(f"test -e {CONFIG}")
    alpha.succeed("sed -i '$d' /etc/postgresql/17/main/postgresql.conf")
    gamma.succeed(f"systemctl stop {UNIT}; mv {DATA} /root/precious")

with subtest("setup adopts an existing replica without cloning it"):
    beta.succeed(f"echo 'host replication postgres 192.0.2.1/32 trust' >> /etc/postgresql/17/main/pg_hba.conf; systemctl reload {UNIT}")
    alpha.succeed(f"systemctl stop {UNIT}; rm -r {DATA}; cd /; runuser -u postgres -- pg_basebackup -h beta -R -c fast -D {DATA}; systemctl start {UNIT}")
    output = db.set_up("--strict")
    t.assertIn("alpha is already a replica", output)
    db.expect_protected(beta)
    t.assertEqual((logged(alpha, "cloning"), logged(gamma, "cloning from beta")), (0, 1))

with subtest("one standby is lost: commits continue"):
    cut_replication(gamma)
    db.await_in_sync(beta, alpha)
    db.expect_primary(beta)

with subtest("both are lost: commits wait, and status is DOWN"):
    cut_replication(alpha)
    db.await_in_sync(beta)
    await_status(beta, "writes wait in strict mode")
    await_sql(beta, "count(*) > 0 FROM pg_stat_activity WHERE usename = 'shop' AND wait_event = 'SyncRep' AND query_start < now() - '3s'::interval")
    db.assert_has_all(alpha)
    restore_replication(alpha)
    db.await_in_sync(beta, alpha)
    db.expect_primary(beta)

with subtest("the primary dies: only the standby in sync takes over, and commits wait for the other one"):
    beta.crash()
    db.await_in_sync(alpha)
    await_sql(alpha, "count(*) > 0 FROM pg_stat_activity WHERE usename = 'shop' AND wait_event = 'SyncRep'")
    restore_replication(gamma)
    db.expect_primary(alpha)
    beta.start()
    db.expect_protected(alpha)

with subtest("the database crashes on the primary: the group fails over"):
    alpha.succeed(f"systemctl kill -s KILL {UNIT}")
    db.expect_primary(beta)
    db.await_in_sync(beta, gamma, alpha)

with subtest("without `replica`, the last primary is released as a standalone server"):
    t.assertIn("has a replica", beta.fail("hotspare dissolve --yes"))
    t.assertIn("it is the replica of a group", beta.fail(f"hotspare-database release {UNIT}"))
    beta.succeed("hotspare pause", "systemctl start cluster-standby.target")
    beta.wait_until_fails("test -e /run/hotspare-gate/default.kdl")
    beta.succeed(f"sed -i '/^    replica /d' {CONFIG}; hotspare push --yes; hotspare-database release {UNIT}")
    sql(beta, "INSERT INTO orders VALUES (1)")
    db.assert_has_all(beta)
