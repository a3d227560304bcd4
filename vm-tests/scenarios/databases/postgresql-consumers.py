# A standby that could not serve the user's own replica is reported: it lacks the replica's login rule, or the WAL of its slot.
# So are custom parameters, extensions, a full tablespace and a replica with a candidate's name. A restart that hangs on a standby is ended.
# A delay of the replay is removed, and a role from another server's dump gets its rights.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated import TIMEOUT, await_status, logged
from databases.replicated_postgresql import PROGRAMS, SETTINGS, Postgresql, await_sql, holds, sql

db = Postgresql([alpha, beta, witness], client)
for node in (alpha, beta):
    node.succeed(f"echo 'include_if_exists own.conf' >> {SETTINGS}/pg_hba.conf")
sql(alpha, "SELECT pg_create_physical_replication_slot('own', true)", "postgres")
sql(alpha, "CREATE ROLE hotspare IN ROLE pg_checkpoint", "postgres")  # as `pg_dumpall --globals-only` copies it

with subtest("setup refuses an unsuitable value on the command line, a linked database, and a custom parameter or an extension on one node"):
    library = "/usr/lib/postgresql/17/lib/own.so"
    beta.succeed(f"echo \"pg_ctl_options = '-o --fsync=off'\" > {SETTINGS}/pg_ctl.conf; systemctl restart {db.UNIT}")
    alpha.succeed(f"touch {library}; echo 'app.key = 1' > {SETTINGS}/conf.d/own.conf")
    beta.succeed(f"ln -s /srv {db.DATA}/base/20000")
    refusal = alpha.fail(f"{db.setup} --witness witness")
    for text in ("fsync is 'off'; remove it from the server's command line", "alpha: [app.key]; beta: []", "installed extensions differs", "would omit the link"):
        t.assertIn(text, refusal)
    beta.succeed(f"rm {db.DATA}/base/20000")
    beta.succeed(f"touch {library}; echo 'app.key = 1' > {SETTINGS}/conf.d/own.conf; : > {SETTINGS}/pg_ctl.conf; systemctl restart {db.UNIT}")
situations.start(db)

with subtest("a slot that is older than the clone is reported, and prevents a switchover"):
    await_status(witness, "lacks WAL that the slot own needs")
    alpha.fail("hotspare switchover --to beta", timeout=TIMEOUT)
    t.assertEqual(logged(alpha, "lacks the replication slot own or its WAL"), 1)
    sql(alpha, "SELECT pg_replication_slot_advance('own', pg_current_wal_lsn())")

with subtest("a replication rule that only the primary has is reported, also in an included file"):
    rule = "host replication own all trust\n"
    alpha.copy_text(f"{SETTINGS}/own.conf", rule)
    await_status(witness, "pg_hba.conf is not the same as on alpha")
    beta.copy_text(f"{SETTINGS}/own.conf", "host replication\n")
    await_status(witness, "is invalid; correct line 1")
    beta.copy_text(f"{SETTINGS}/own.conf", f"# The layout may differ.\n  {rule}")
    alpha.wait_until_succeeds("hotspare status", timeout=TIMEOUT)

with subtest("a standby is not in sync while another replica has its name"):
    sql(alpha, "CREATE USER own REPLICATION; SELECT pg_reload_conf()")
    client.succeed(f"mkdir /srv/wal; systemd-run -q --unit=own {PROGRAMS}/pg_receivewal --synchronous -D /srv/wal -d 'host=alpha user=own application_name=Beta'")
    await_status(witness, "another replica has the name of Beta")
    db.await_in_sync(alpha)
    client.succeed("systemctl stop own")
    db.expect_protected(alpha)

with subtest("a standby is not ready while a backup of it replicates in its place"):
    beta.succeed("install -d -m 700 -o postgres /srv/copy; cd /; runuser -u postgres -- pg_basebackup -c fast -D /srv/copy")
    beta.succeed("touch /srv/copy/postgresql.conf; echo 'local all all peer' > /srv/copy/pg_hba.conf; chown -R postgres /srv/copy")
    beta.succeed(f"systemd-run -q --unit=copy --uid=postgres {PROGRAMS}/postgres -D /srv/copy -p 5433")
    beta.wait_until_succeeds("journalctl -u copy | grep 'is active for PID'", timeout=TIMEOUT)
    sender = sql(alpha, "SELECT pid FROM pg_stat_replication WHERE state = 'streaming'")
    startup, receiver = (sql(beta, f"SELECT pid FROM pg_stat_activity WHERE backend_type = '{kind}'") for kind in ("startup", "walreceiver"))
    beta.succeed(f"kill -STOP {startup}; kill {receiver}")  # the copy wins the race for the slot
    await_sql(alpha, f"EXISTS (SELECT FROM pg_stat_replication WHERE state = 'streaming' AND pid <> {sender})")
    beta.succeed(f"kill -CONT {startup}")
    stamp = sql(alpha, "SELECT number FROM hotspare.stamp", "postgres")
    alpha.wait_until_succeeds(holds(f"number > {stamp} + 4 FROM hotspare.stamp"), timeout=TIMEOUT)
    is_unfit = '.groups[0] | (.copies | length) == 2 and all(.candidates[]; .name != "beta" or (.ready | not))'
    alpha.wait_until_succeeds(f"(hotspare status --json || true) | jq -e '{is_unfit}'", timeout=TIMEOUT)
    beta.succeed("systemctl stop copy")
    db.expect_protected(alpha)

with subtest("a custom parameter, a value that the administrator's role hides, and a full tablespace are reported"):
    sql(alpha, "ALTER ROLE postgres SET synchronous_commit = on")
    beta.copy_text(f"{SETTINGS}/conf.d/own.conf", "app.key = 2\nsynchronous_commit = off\n")
    for text in ("the configured app.key is not the same", "synchronous_commit is 'off'"):
        await_status(witness, text)
    beta.copy_text(f"{SETTINGS}/conf.d/own.conf", "app.key = 1\n")
    for node in (alpha, beta):
        node.succeed("mount --mkdir -t tmpfs -o size=4M tmpfs /srv/small; install -d -o postgres /srv/small/extra")
    sql(alpha, "CREATE TABLESPACE extra LOCATION '/srv/small/extra'")
    beta.succeed("fallocate -l 4000K /srv/small/ballast")
    await_status(witness, "/srv/small/extra is full")
    beta.succeed("rm /srv/small/ballast")

with subtest("a standby that could not load its key is reported"):
    beta.succeed(f"echo 'ssl = off' > {SETTINGS}/conf.d/tls.conf; systemctl reload {db.UNIT}")
    await_sql(beta, "current_setting('ssl') = 'off'")
    beta.succeed(f"printf 'ssl = on\\nssl_key_file = missing\\n' > {SETTINGS}/conf.d/tls.conf; systemctl reload {db.UNIT}")
    await_status(witness, "the server offers no TLS")
    beta.succeed(f"rm {SETTINGS}/conf.d/tls.conf")

with subtest("a delay that would hold up a promotion is removed"):
    sql(beta, "ALTER SYSTEM SET recovery_min_apply_delay = '1h'")
    sql(beta, "SELECT pg_reload_conf()")
    beta.wait_until_succeeds("journalctl -u cluster-follow | grep 'resetting recovery_min_apply_delay'", timeout=TIMEOUT)
    db.await_commits()
    await_sql(beta, f"EXISTS (SELECT FROM orders WHERE id = {db.commits(client)[-1].number})")

with subtest("a standby whose restart hangs in the stop is killed, and needs no clone"):
    checkpointer = sql(beta, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'")
    beta.succeed(f"kill -STOP {checkpointer}; systemctl restart {db.UNIT}", timeout=TIMEOUT)
    db.expect_protected(alpha)
    t.assertEqual((logged(beta, "which does not stop"), logged(beta, "cloning")), (1, 1))
    db.switch_to(beta)
