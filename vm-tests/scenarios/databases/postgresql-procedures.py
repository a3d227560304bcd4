# The manual's procedures for PostgreSQL work: changing a limit in both directions, a new port, a new password and a point-in-time restore.
# lab-packages: postgresql-17 openssh-server pgbackrest sudo
# lab-slow: yes
from databases import situations
from databases.replicated import TIMEOUT, await_status, logged
from databases.replicated_postgresql import SETTINGS, Postgresql, await_sql, holds, sql

db = Postgresql([alpha, beta, witness], client)
for node in (alpha, beta):
    node.succeed("install -d -o postgres /srv/archive; install -d -o postgres -m 700 /srv/backup")
    node.copy_text(f"{SETTINGS}/conf.d/archive.conf", "archive_mode = on\narchive_command = 'test ! -f /srv/archive/%f && cp %p /srv/archive/%f'\nallow_alter_system = off\n")

with subtest("setup refuses an archive on each node's own disk"):
    t.assertIn("writes to /srv/archive/ on a local file system", alpha.fail(f"{db.setup} --witness witness"))
    beta.copy_text(f"{SETTINGS}/conf.d/module.conf", "archive_command = ''\narchive_library = basic_archive\nbasic_archive.archive_directory = '/srv/archive'\n")
    t.assertIn("archive_directory writes to /srv/archive on a local", alpha.fail(f"{db.setup} --witness witness"))
    for program, refusal in (("pgbackrest", "writes to /var/lib/pgbackrest on a local"), ("/missing/pgbackrest", "pgBackRest could not archive")):
        beta.copy_text(f"{SETTINGS}/conf.d/module.conf", f"archive_mode = always\narchive_command = '{program} --stanza=main archive-push %p'\n")
        t.assertIn(refusal, alpha.fail(f"{db.setup} --witness witness"))
    beta.copy_text(f"{SETTINGS}/conf.d/module.conf", "archive_command = 'cp %p /mnt/unmounted/wal/%f'\n")
    t.assertIn("writes to /mnt/unmounted/wal/ on a local", alpha.fail(f"{db.setup} --witness witness"))
    beta.succeed("install -d -m 700 /mnt/unmounted")
    t.assertIn("cannot write to /mnt/unmounted/wal/", alpha.fail(f"{db.setup} --witness witness"))
    beta.copy_text(f"{SETTINGS}/conf.d/module.conf", "archive_command = 'pgbackrest --stanza=main archive-push %p'\n")
    for group, refusal in (("root", "Permission denied"), ("ssl-cert", "writes to /var/lib/pgbackrest on a local")):
        beta.succeed(f"chown root:{group} /etc/pgbackrest.conf", "chmod 640 /etc/pgbackrest.conf")
        t.assertIn(refusal, alpha.fail(f"{db.setup} --witness witness"))
    beta.succeed(f"rm {SETTINGS}/conf.d/module.conf")
    for node in (alpha, beta):  # the restore needs only alpha's files, and the adapter does not judge other programs
        node.succeed(f"sed -i 's/&& cp /\\&\\& env cp /' {SETTINGS}/conf.d/archive.conf; systemctl restart {db.UNIT}")
situations.start(db)

for value in ("80", "120"):
    with subtest(f"max_connections becomes {value} without a failover or a clone"):
        change, restart_primary, restart_standby = db.procedure("Change a parameter that needs a restart", {"80": value})
        change()
        if value == "80":
            restart_standby()  # the wrong order does no harm
            t.assertEqual(sql(beta, "SHOW max_connections"), "100")
        restart_primary()
        db.expect_protected(alpha)
        restart_standby()
        db.expect_protected(alpha)
        t.assertEqual([sql(node, "SHOW max_connections") for node in (alpha, beta)], [value, value])
        t.assertEqual((logged(alpha, "cloning"), logged(beta, "cloning")), (0, 1))

with subtest("the standby follows the primary to another port before it restarts"):
    for old, port in ((db.PORT, 5544), (5544, db.PORT)):
        change, restart_primary, restart_standby = db.procedure("Change a parameter that needs a restart", {"max_connections 80": f"port {port}"})
        change()
        restart_primary()
        streams = holds(f"status = 'streaming' AND sender_port = {port} FROM pg_stat_wal_receiver")
        beta.wait_until_succeeds(f"export PGPORT={old}; {streams}", timeout=TIMEOUT)
        restart_standby()
    db.expect_protected(alpha)

with subtest("a changed password is reported until it is stored"):
    for node in (alpha, beta):
        node.succeed(f"sed -i '1i local all postgres scram-sha-256' {SETTINGS}/pg_hba.conf")
        node.succeed("echo 'backup:*:*:other:kept' | install -o postgres -m 600 /dev/stdin ~postgres/.pgpass")
    change, store = db.procedure("Change PostgreSQL's administrator password")
    change()
    for node in (alpha, beta):
        node.succeed(f"systemctl reload {db.UNIT}")
    await_status(witness, "a promotion could not log in")
    store()
    alpha.succeed("grep other:kept ~postgres/.pgpass")
    witness.wait_until_succeeds("hotspare status", timeout=TIMEOUT)


def await_no_primary():
    alpha.wait_until_succeeds("hotspare-lease in-sync default --json | jq -e '.holder == null'", timeout=TIMEOUT)


with subtest("a point-in-time restore undoes a mistake on both nodes"):
    alpha.succeed("cd /; runuser -u postgres -- pg_basebackup -c fast -D /srv/backup")
    db.await_commits()
    client.succeed("systemctl stop writer")
    stamp = sql(alpha, "SELECT number FROM hotspare.stamp, pg_create_restore_point('before_mistake')", "postgres")
    sql(alpha, "DELETE FROM orders")
    segment = sql(alpha, "SELECT pg_walfile_name(pg_switch_wal())")
    await_sql(alpha, f"last_archived_wal >= '{segment}' FROM pg_stat_archiver")
    alpha.wait_until_succeeds(f"hotspare-lease in-sync default --json | jq -e '.stamp > {stamp} + 1'")
    stop_group, stop_servers, restore, force, start_standby = db.procedure("Restore to a point in time")
    stop_group()
    await_no_primary()
    stop_servers()
    restore()
    await_status(alpha, "restored or emptied")
    force()
    start_standby()
    db.start_writer(client, "192.0.2.100")
    db.expect_protected(alpha)
    t.assertIn(0, db.rows(beta))
    await_sql(alpha, "archived_count > 0 FROM pg_stat_archiver")
    alpha.wait_until_succeeds("hotspare status", timeout=TIMEOUT)
