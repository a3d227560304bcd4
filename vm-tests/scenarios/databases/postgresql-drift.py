# What goes wrong with PostgreSQL after the setup is reported or repaired: settings, locales, the WAL archive, slots, exhausted
# connections, a server that hangs or cannot commit, and a failure that no clone cures.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
# lab-unhealthy: the WAL archive has a gap
import shlex

from databases import situations
from databases.replicated import TIMEOUT, await_status, logged
from databases.replicated_postgresql import SETTINGS, Postgresql, await_sql, psql, sql

LOCALE = "cp -aT /usr/lib/locale/C.utf8 /usr/lib/locale/de_DE.utf8"
EXTRA = f"{SETTINGS}/conf.d/z.conf"

db = Postgresql([alpha, beta, witness], client)
alpha.succeed(LOCALE)
for node in (alpha, beta):  # the archive is the union of both directories, and keeps only the names
    node.succeed(f"install -d -o postgres /srv/archive; ln -s /etc/hostname {db.DATA}/linked.conf")
    # Like pgBackRest in asynchronous mode, the command accepts only a file that the archiver is waiting for.
    archiving = "archive_mode = on\narchive_command = 'test ! -e /srv/offline -a -e pg_wal/archive_status/%f.ready && touch /srv/archive/%f'\n"
    leftover = "restore_command = 'touch /srv/archive/restored; false'\n"
    syncing = "wal_level = logical\nsync_replication_slots = on\nhot_standby_feedback = on\n"
    node.copy_text(f"{SETTINGS}/conf.d/lab.conf", f"{archiving}{leftover}{syncing}max_connections = 12\n")
    node.succeed(f"systemctl restart {db.UNIT}")


def configure(node, text):
    node.copy_text(EXTRA, text)
    node.succeed(f"systemctl reload {db.UNIT}")


with subtest("setup refuses a server that would not listen on the service address, or would archive elsewhere"):
    beta.copy_text(EXTRA, "listen_addresses = 'localhost,192.0.2.2,198.51.100.2'\narchive_command = '/bin/true'\n")
    beta.succeed(f"echo \"include_if_exists '{EXTRA}'\" >> {SETTINGS}/postgresql.conf")
    refusal = alpha.fail(f"{db.setup} --witness witness")
    t.assertIn("lacks the service address", refusal)
    t.assertIn("archive_command differs", refusal)
    beta.succeed(f"mv {EXTRA} /root/z.conf")
situations.start(db)

with subtest("exhausted connections are reported and cause no failover"):
    situations.exhaust_connections(db, "psql -h 127.0.0.1 -U shop shop", 10)

with subtest("later changes are reported on every node, and the replication rules are restored"):
    beta.succeed(f"mv /root/z.conf {EXTRA}; systemctl restart {db.UNIT}")
    sql(alpha, "CREATE DATABASE kunden LOCALE 'de_DE.utf8' ENCODING 'UTF8' TEMPLATE template0")
    sql(alpha, "ALTER DATABASE kunden SET synchronous_commit = off")
    sql(alpha, "ALTER SYSTEM SET gin_pending_list_limit = '77MB'")
    sql(alpha, "SELECT pg_create_logical_replication_slot('cdc', 'test_decoding')")
    alpha.succeed(f"sed -i /hotspare/d {SETTINGS}/pg_hba.conf; systemctl reload {db.UNIT}")
    for text in ("does not listen on 192.0.2.100", "needs the locale de_DE.utf8", "archive_command is not the same", "gin_pending_list_limit is 4096 kB here, but 78848 kB", "lose commits of kunden", "drops the logical slot cdc"):
        await_status(witness, text)
    alpha.succeed(f"grep +hotspare {SETTINGS}/pg_hba.conf")
    alpha.fail(f"grep synchronous_standby_names {db.DATA}/postgresql.auto.conf")
    sql(alpha, "DROP DATABASE kunden")
    sql(beta, "ALTER SYSTEM SET gin_pending_list_limit = '77MB'")
    beta.succeed(f"rm {EXTRA}; systemctl restart {db.UNIT}")

with subtest("a value that is still in effect is reported, and so is a failover slot that is no longer synchronized"):
    sql(alpha, "SELECT pg_create_logical_replication_slot('sub', 'pgoutput', failover => true), pg_create_physical_replication_slot('own', true)")
    advance = psql("SELECT pg_replication_slot_advance('sub', pg_current_wal_lsn())")
    alpha.succeed(f"systemd-run -q --unit=subscriber sh -c {shlex.quote(f'while sleep 1; do {advance}; done')}")
    await_sql(beta, "synced AND NOT temporary FROM pg_replication_slots WHERE slot_name = 'sub'")
    alpha.succeed("systemctl stop subscriber")
    # The adapter undoes this, because subscribers could get ahead of the standby.
    sql(alpha, "ALTER SYSTEM SET synchronized_standby_slots = ''")
    sql(alpha, "SELECT pg_reload_conf()")
    await_sql(alpha, "current_setting('synchronized_standby_slots') <> ''")
    for node in (alpha, beta):
        configure(node, "synchronous_commit = off\nhot_standby_feedback = off\n" if node is beta else "hot_standby_feedback = off\n")
    await_sql(beta, "current_setting('synchronous_commit') = 'off'")
    beta.copy_text(EXTRA, "hot_standby_feedback = off\n")
    for text in ("synchronous_commit is still 'off'", "the failover slot sub is not synchronized"):
        await_status(witness, text)
    sql(alpha, "SELECT pg_drop_replication_slot('sub')")
    for node in (alpha, beta):
        configure(node, "")
    alpha.wait_until_fails("(hotspare status || true) | grep 'reason: beta:'", timeout=TIMEOUT)

with subtest("the primary hangs while its archive is behind and paused: the standby takes over and fills the archive"):
    alpha.succeed("touch /srv/offline")
    waiting = [sql(alpha, "SELECT pg_walfile_name(pg_switch_wal()) FROM pg_logical_emit_message(false, 'a', 'b')") for _ in range(2)]
    # A standby has no status for a segment whose padding it has not received to the end.
    beta.wait_until_succeeds(f"rm {db.DATA}/pg_wal/archive_status/{waiting[1]}.done", timeout=TIMEOUT)
    await_status(witness, "WAL archiving fails")
    sql(alpha, "ALTER SYSTEM SET wal_keep_size = '16MB'")
    for node in (alpha, beta):
        configure(node, "archive_command = ''\n")
    await_status(witness, "further behind than wal_keep_size")
    alpha.fail("hotspare switchover --to beta", timeout=TIMEOUT)
    t.assertEqual(logged(alpha, "the WAL archive is too far behind"), 1)
    sql(alpha, "ALTER SYSTEM RESET wal_keep_size")
    alpha.succeed(f"kill -STOP $(head -1 {db.DATA}/postmaster.pid)")
    await_status(witness, "does not answer new connections")
    db.expect_primary(beta)
    beta.wait_until_succeeds(f"test -e {db.DATA}/pg_wal/archive_status/{waiting[0]}.ready", timeout=TIMEOUT)
    configure(beta, "")
    beta.wait_until_succeeds(f"cd /srv/archive; ls {' '.join(waiting)}", timeout=TIMEOUT)
    await_sql(alpha, "count(*) = 0 FROM pg_replication_slots WHERE slot_name = 'cdc'")
    alpha.succeed("rm /srv/offline")
    configure(alpha, "")

with subtest("a diverged standby is rewound although its data directory has a link to a read-only file"):
    rewinds = logged(alpha, "rewinding")
    alpha.succeed(psql("SELECT pg_promote(false)"))
    alpha.wait_until_succeeds(f"test $(journalctl -u cluster-follow | grep -c rewinding) -gt {rewinds}", timeout=TIMEOUT)
    await_status(beta, "default on alpha: in sync")
    t.assertEqual(logged(alpha, "cloning"), 0)
    for node in (alpha, beta):
        node.succeed(f"test -L {db.DATA}/linked.conf")

with subtest("a server that does not start is cloned only once"):
    alpha.copy_text(EXTRA, "shared_preload_libraries = missing\n")
    alpha.fail(f"systemctl restart {db.UNIT}")
    await_status(beta, "a clone did not repair")
    alpha.succeed(f"rm {EXTRA}")
    db.expect_protected(beta)
    t.assertEqual(logged(alpha, "cloning"), 1)
    t.assertEqual(sql(alpha, "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'own'"), "1")
    sql(beta, "SELECT pg_drop_replication_slot('own')")  # it has no consumer, and the clone lacks its WAL
    await_sql(alpha, "count(*) = 0 FROM pg_replication_slots WHERE slot_name = 'own'")

with subtest("a primary that answers but does not complete its writes keeps its standby, which takes over"):
    lock = psql("BEGIN; SELECT FROM hotspare.stamp FOR UPDATE; SELECT pg_sleep(600)", "postgres")
    beta.succeed(f"systemd-run -q --unit=lock sh -c {shlex.quote(lock)}")
    db.expect_primary(alpha)
    for node in (alpha, beta):
        node.fail("test -e /srv/archive/restored")

with subtest("recovery.signal enables restore_command until the promotion, and a refused file does not block the archive"):
    beta.succeed(f"systemctl stop {db.UNIT}; runuser -u postgres touch {db.DATA}/recovery.signal; systemctl start {db.UNIT}")
    beta.wait_for_file("/srv/archive/restored")
    db.expect_protected(alpha)
    refused = sql(alpha, "SELECT pg_walfile_name(pg_current_wal_lsn())")
    for node in (alpha, beta):
        configure(node, f"archive_command = 'test %f != {refused} && touch /srv/archive/%f'\n")
    alpha.succeed("hotspare switchover --to beta", timeout=TIMEOUT)
    beta.fail(f"test -e {db.DATA}/recovery.signal")
    await_status(witness, "the WAL archive may lack")
    later = sql(beta, "SELECT pg_walfile_name(pg_switch_wal()) FROM pg_logical_emit_message(false, 'a', 'b')")
    beta.wait_for_file(f"/srv/archive/{later}")
