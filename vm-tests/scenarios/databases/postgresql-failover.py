# `hotspare setup --database` replicates one running PostgreSQL, and no acknowledged commit is lost in a switchover, a power
# cut, a partition or a restart. The old primary rejoins by itself.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
from replicated_postgresql import DATA, SETUP, UNIT, Database, await_sql, await_status, logged, psql, sql

db = Database([alpha, beta, witness], client)
db.create(alpha)

with subtest("setup clones the database and keeps the data that it replaces"):
    t.assertIn("beta will clone alpha", db.set_up())
    db.expect_protected(alpha)
    beta.succeed(f"test -e {DATA}.hotspare-original/PG_VERSION")

with subtest("the standby answers read-only queries"):
    await_sql(beta, "count(*) > 0 FROM orders")
    t.assertIn("read-only transaction", beta.fail(psql("INSERT INTO orders VALUES (1)")))

with subtest("status and metrics show the sync state and the lag"):
    await_status(alpha, "replica  default on beta: in sync, lag ")
    metrics = alpha.succeed("hotspare metrics")
    t.assertRegex(metrics, r'hotspare_replica_in_sync\{.*node="beta"\} 1\n')
    t.assertRegex(metrics, r'hotspare_replica_lag_bytes\{.*node="beta"\} \d+\n')

with subtest("switchover: the old primary follows without a repair"):
    db.switch_to(beta)
    t.assertEqual(logged(alpha, "rewinding") + logged(alpha, "cloning"), 0)

with subtest("the primary loses power: the standby takes over, and the old primary rejoins"):
    beta.crash()
    db.expect_primary(alpha)
    beta.start()
    db.expect_protected(alpha)

with subtest("the primary is cut off with a local client: it is killed, restarts read-only and is rewound"):
    db.start_writer(alpha, "127.0.0.1")
    db.await_commits(alpha)
    alpha.block()
    alpha.execute(psql("SET synchronous_commit = local; CREATE TABLE unreplicated ()"))
    db.expect_primary(beta)
    await_sql(alpha, "pg_is_in_recovery()")
    alpha.succeed("systemctl stop writer")
    alpha.unblock()
    db.expect_protected(beta)
    t.assertEqual(sql(alpha, "SELECT to_regclass('unreplicated')"), "")
    t.assertEqual(logged(alpha, "cloning"), 0)

with subtest("the database is restarted on the primary: it is promoted again in the same lease term"):
    term = beta.succeed("hotspare-lease show default")
    beta.succeed(f"systemctl stop {UNIT}")
    await_status(beta, "is not writable")
    beta.succeed("systemctl kill --kill-whom=main -s STOP cluster-promote", f"systemctl start {UNIT}")
    t.assertIn("is not writable", beta.fail("hotspare status"))
    beta.succeed("systemctl kill --kill-whom=main -s CONT cluster-promote")
    db.expect_protected(beta)
    t.assertEqual(beta.succeed("hotspare-lease show default"), term)

with subtest("the password is only in a private file"):
    password = alpha.succeed("cut -d: -f5 /run/hotspare-database/default.pgpass").strip()
    t.assertEqual(len(password), 64)
    t.assertEqual(alpha.succeed("stat -c '%U %a' /run/hotspare-database/default.pgpass"), "postgres 600\n")
    for node in (alpha, beta):
        places = f"journalctl; ps axww; cat /etc/hotspare/cluster.kdl /var/log/postgresql/* {DATA}/postgresql.auto.conf"
        t.assertNotIn(password, node.succeed(places))

with subtest("setup can be repeated"):
    alpha.succeed(f"{SETUP} --witness witness")
    db.expect_protected(beta)
    log.info(f"{db.assert_has_all(beta)} acknowledged commits, none lost")
