# A PostgreSQL replica that has missed commits is never promoted, except by `hotspare force`.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
from replicated_postgresql import CONFIG, DATA, Database, await_sql, await_status, cut_replication, logged, restore_replication, sql

db = Database([alpha, beta, witness], client)
db.create(alpha)
db.set_up()
db.expect_protected(alpha)

with subtest("replication alone is cut: the set shrinks and commits resume"):
    cut_replication(beta)
    db.await_in_sync(alpha)
    db.expect_primary(alpha)

with subtest("a switchover to the dropped replica is refused, and the database is untouched"):
    started = sql(alpha, "SELECT pg_postmaster_start_time()")
    t.assertIn("not in sync", alpha.fail("hotspare switchover --to beta"))
    t.assertIn("alpha is primary", beta.fail("hotspare force --replica default --reason 'only a test'"))
    t.assertEqual(sql(alpha, "SELECT pg_postmaster_start_time()"), started)
    restore_replication(beta)
    db.expect_protected(alpha)

with subtest("the replica dies: the set shrinks and commits resume"):
    beta.crash()
    db.await_in_sync(alpha)
    db.expect_primary(alpha)

with subtest("then the primary dies and the replica returns: nobody is primary until the primary returns"):
    alpha.crash()
    beta.start()
    db.expect_no_primary(beta, "the latest writes are on alpha")
    alpha.start()
    db.expect_protected(alpha)

with subtest("alpha dies, beta writes and dies, alpha returns: alpha waits"):
    alpha.crash()
    db.expect_primary(beta)
    beta.crash()
    alpha.start()
    db.expect_no_primary(alpha, "the latest writes are on beta")
    beta.start()
    db.expect_protected(beta)

with subtest("both die in sync and the replica returns: it takes over with every commit"):
    beta.block()
    alpha.crash()
    beta.crash()
    alpha.start()
    db.expect_primary(alpha)
    beta.start()
    db.expect_protected(alpha)

with subtest("the replica and the witness are gone: nothing is acknowledged, and the database is killed"):
    db.start_writer(alpha, "127.0.0.1")
    db.await_commits(alpha)
    witness.crash()
    beta.crash()
    await_sql(alpha, "pg_is_in_recovery()")
    alpha.succeed("systemctl stop writer")
    alpha.crash()
    beta.start()
    witness.start()
    db.expect_primary(beta)
    alpha.start()
    db.expect_protected(beta)

with subtest("the only recorded node is lost: down until force, which loses only what the replica missed"):
    cut_replication(alpha)
    db.await_in_sync(beta)
    sql(beta, "CREATE TABLE abandoned ()")
    beta.crash()
    restore_replication(alpha)
    db.expect_no_primary(alpha, "the latest writes are on beta")
    kept = sql(alpha, "SELECT count(*) FROM orders")
    client.succeed("systemctl stop writer")
    alpha.succeed("hotspare force --replica default --reason 'beta has burned down'")
    witness.copy_text(CONFIG, alpha.succeed(f"cat {CONFIG}"))
    witness.succeed("hotspare apply")
    db.await_in_sync(alpha)
    t.assertEqual(sql(alpha, "SELECT count(*), pg_is_in_recovery() FROM orders"), f"{kept}|f")

with subtest("the abandoned node returns: it is cloned, and its data is kept"):
    beta.start()
    await_status(beta, "CUT OFF")
    beta.copy_text(CONFIG, alpha.succeed(f"cat {CONFIG}"))
    beta.succeed("hotspare apply")
    db.await_in_sync(alpha, beta)
    t.assertEqual(sql(beta, "SELECT to_regclass('abandoned')"), "")
    beta.succeed(f"test -e {DATA}.hotspare-old/PG_VERSION")
    t.assertEqual(logged(beta, "cloning from alpha"), 2)
