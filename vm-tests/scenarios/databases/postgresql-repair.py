# A PostgreSQL replica that was emptied, restored or half rewound is not promoted and is repaired; one with a backlog applies
# it first. Killing the adapter while it changes the in-sync set loses nothing.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
from nspawn import sh
from replicated_postgresql import DATA, UNIT, Database, await_sql, await_status, cut_replication, logged, psql, restore_replication, sql

db = Database([alpha, beta, witness], client)
db.create(alpha)
db.set_up()
db.expect_protected(alpha)


def on_disk(node, command):
    """Changes the disk of a machine that is off."""
    sh("chroot", str(node.root), "sh", "-ec", command)


def lose_both(primary, standby):
    primary.block()
    standby.crash()
    primary.crash()


with subtest("the replica has a backlog: it applies it before the promotion"):
    sql(beta, "SELECT pg_wal_replay_pause()")
    stamp = alpha.succeed("hotspare-lease in-sync default --json | jq .stamp").strip()
    alpha.wait_until_succeeds(f"hotspare-lease in-sync default --json | jq -e '.stamp > {stamp} + 1'")
    t.assertLess(int(sql(beta, "SELECT count(*) FROM orders")), len(db.commits(client)))
    alpha.crash()
    db.expect_primary(beta)
    alpha.start()
    db.expect_protected(beta)

with subtest("a recorded node is restored from a snapshot: it is not promoted, and catches up later"):
    alpha.crash()
    on_disk(alpha, f"cp -a {DATA} /root/snapshot")
    db.await_in_sync(beta)
    alpha.start()
    db.expect_protected(beta)
    lose_both(beta, alpha)
    on_disk(alpha, f"rm -r {DATA}; mv /root/snapshot {DATA}")
    alpha.start()
    db.expect_no_primary(alpha, "restored or emptied")
    beta.start()
    db.expect_protected(beta)

with subtest("the recorded primary is emptied: it overwrites nobody, and is cloned"):
    lose_both(beta, alpha)
    on_disk(beta, f"rm -r {DATA}; runuser -u postgres -- /usr/lib/postgresql/17/bin/initdb --no-sync {DATA}")
    beta.start()
    db.expect_no_primary(beta, "restored or emptied")
    alpha.start()
    db.expect_protected(alpha)

with subtest("the WAL that the replica needs is gone: it is cloned, and is not ready meanwhile"):
    sql(alpha, "ALTER SYSTEM SET wal_keep_size = '1MB'")
    sql(alpha, "SELECT pg_reload_conf()")
    beta.crash()
    db.await_in_sync(alpha)
    await_sql(alpha, "count(restart_lsn) = 0 FROM pg_replication_slots")
    for _ in range(4):
        db.await_commits()
        sql(alpha, "SELECT pg_switch_wal(); CHECKPOINT")
    # A slow link makes the clone observable.
    alpha.succeed("for link in eth1 eth2; do tc qdisc add dev $link root tbf rate 40mbit burst 64k limit 64k; done")
    beta.start()
    await_status(alpha, "default on beta: cloning")
    t.assertIn("hotspare_replica_clone_ratio{", alpha.succeed("hotspare metrics"))
    t.assertIn("cloning from alpha", alpha.fail("hotspare switchover --to beta"))

with subtest("the clone is interrupted: the old data is still there, and the clone is repeated"):
    beta.crash()
    on_disk(beta, f"test -e {DATA}/global/pg_control; test -d {DATA}.hotspare-clone")
    alpha.succeed("for link in eth1 eth2; do tc qdisc del dev $link root; done")
    sql(alpha, "ALTER SYSTEM RESET wal_keep_size")
    sql(alpha, "SELECT pg_reload_conf()")
    beta.start()
    db.expect_protected(alpha)
    db.switch_to(beta)

with subtest("a rewind is interrupted: the database does not start, and is cloned"):
    cut_replication(alpha)
    db.await_in_sync(beta)
    sql(alpha, "SELECT pg_promote()")  # makes its history diverge
    alpha.wait_until_succeeds("journalctl -u cluster-follow | grep 'is writable on a standby'")
    beta.succeed("for link in eth1 eth2; do tc qdisc add dev $link root tbf rate 40mbit burst 64k limit 64k; done")
    restore_replication(alpha)
    alpha.wait_until_succeeds(f"test -e {DATA}.hotspare-incomplete", timeout=120)
    alpha.crash()
    on_disk(alpha, f"test -e {DATA}.hotspare-incomplete")
    beta.succeed("for link in eth1 eth2; do tc qdisc del dev $link root; done")
    alpha.start()
    alpha.wait_until_succeeds(f"journalctl -b -u {UNIT} | grep 'a repair was interrupted'")
    db.expect_protected(beta)
    t.assertEqual(logged(alpha, "cloning from beta"), 1)

ADDING = "current_setting('synchronous_standby_names') <> ''"

with subtest("the adapter is killed while it drops and while it adds a replica"):
    beta.succeed("systemctl kill -s STOP cluster-promote")
    cut_replication(alpha)
    await_sql(beta, "count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
    beta.succeed("systemctl kill --kill-whom=main -s KILL cluster-promote")
    db.await_in_sync(beta)
    db.expect_primary(beta)
    restore_replication(alpha)
    beta.succeed(f"until {psql(f'SELECT {ADDING}')} | grep -qx t; do :; done; systemctl kill --kill-whom=main -s KILL cluster-promote", timeout=120)
    db.expect_protected(beta)

with subtest("the primary dies while it adds a replica: the replica takes over only if it has every commit"):
    cut_replication(alpha)
    db.await_in_sync(beta)
    restore_replication(alpha)
    beta.succeed(f"until {psql(f'SELECT {ADDING}')} | grep -qx t; do :; done; systemctl kill -s STOP cluster-promote", timeout=120)
    beta.crash()
    alpha.wait_until_succeeds("systemctl is-active cluster-primary.target || (hotspare status || true) | grep 'is not running'")
    beta.start()
    db.await_commits()
    db.expect_protected(alpha if alpha.execute("hotspare-lease show default")[0] == 0 else beta)
