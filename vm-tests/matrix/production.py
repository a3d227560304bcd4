"""Turns the replicated databases into servers like those in production, and checks their consumers after all faults.

The client machine holds the backups, a replica of the user's own and, for PostgreSQL, a logical subscriber."""

from __future__ import annotations

import shlex

from databases import replicated_mariadb
from machine import MachineError

from .testbed import Node, Testbed
from .trial import Trial
from .workload import ADDRESS, CANDIDATES

TIMEOUT = 180
POSTGRESQL_PORT = 5544
MARIADB_PORT = 3344
VALKEY_PORT, VALKEY_TLS_PORT = 6644, 6645

POSTGRESQL_SETTINGS = """wal_level = logical
hot_standby_feedback = on
sync_replication_slots = on
archive_mode = on
archive_command = 'pgbackrest --stanza=main archive-push %p'
"""
PGBACKREST = f"""[global]
repo1-type=sftp
repo1-sftp-host=client
repo1-sftp-host-user=postgres
repo1-sftp-host-key-hash-type=sha256
repo1-sftp-host-key-check-type=accept-new
repo1-sftp-private-key-file=/var/lib/postgresql/.ssh/key
repo1-bundle=y
compress-type=lz4
start-fast=y
[main]
pg1-path=/var/lib/postgresql/17/main
pg1-port={POSTGRESQL_PORT}
"""
POSTGRESQL_SAMPLES = """CREATE TABLE samples TABLESPACE extra AS SELECT n, n::int2 a, n::int8 << 40 b, random()::real c, random() d,
    n / 7.0 e, n % 2 = 0 f, md5(n::text) g, sha256(n::text::bytea) h, now() i, current_date j, localtime k, n * interval '1 s' l,
    gen_random_uuid() m, jsonb_build_object('n', n) o, ARRAY[n] p, inet '192.0.2.1' q, point(n, 0.1) r, int4range(0, n) s,
    n::bit(12) t, to_tsvector('a cat') u FROM generate_series(1, 1000) n"""

VALKEY_CLI = f"env REDISCLI_AUTH=secret /usr/bin/valkey-cli -e -p {VALKEY_PORT}"
# The candidates replicate over the plain port, because `setup` refuses `tls-replication`.
VALKEY_SETTINGS = f"""port {VALKEY_PORT}
tls-port {VALKEY_TLS_PORT}
tls-cert-file /etc/valkey/cert.pem
tls-key-file /etc/valkey/key.pem
tls-ca-cert-file /etc/valkey/cert.pem
tls-auth-clients no
aclfile /etc/valkey/users.acl
maxmemory 200mb
enable-debug-command local
"""
VALKEY_USERS = """user default on >secret ~* &* +@all
user shop on >secret ~orders +@set +waitaof
user own on >secret +psync +sync +replconf +ping
"""
# Small and large collections have different encodings.
VALKEY_SAMPLES = """for n = 1, 1000 do
    for _, size in ipairs(n <= 3 and {'small', 'large'} or {'large'}) do
        redis.call('RPUSH', 'list:' .. size, string.rep(n, 10))
        redis.call('SADD', 'integers:' .. size, n)
        redis.call('SADD', 'set:' .. size, 'member' .. n)
        redis.call('HSET', 'hash:' .. size, 'field' .. n, n / 7)
        redis.call('ZADD', 'sorted:' .. size, n / 7, n)
    end
    redis.call('APPEND', 'bytes', string.char(n % 256))
    redis.call('INCRBYFLOAT', 'float', n / 7)
    redis.call('SETBIT', 'bitmap', n * 7, 1)
    redis.call('PFADD', 'hyperloglog', n)
    redis.call('GEOADD', 'places', n / 7, n / 13, n)
    redis.call('XADD', 'stream', '*', 'n', n)
end
redis.call('SET', 'expiring', 7, 'EX', 86400)
redis.call('XGROUP', 'CREATE', 'stream', 'workers', 0)
redis.call('XREADGROUP', 'GROUP', 'workers', 'first', 'COUNT', 5, 'STREAMS', 'stream', '>')"""
VALKEY_SAMPLE_KEYS = 17


def expect_equal(what: str, values: list[object]) -> None:
    if any(value != values[0] for value in values):
        raise MachineError(f"{what} differ: {values}")


def psql(query: str, instance: str = "main") -> str:
    return f"cd /; runuser -u postgres -- psql --cluster 17/{instance} -XqAt -d shop -c {shlex.quote(query)}"


def prepare_postgresql(testbed: Testbed) -> None:
    alpha, client = testbed["alpha"], testbed["client"]
    key = client.succeed("cd ~postgres; mkdir .ssh; ssh-keygen -q -t ecdsa -m PEM -N '' -f .ssh/key; mv .ssh/key.pub .ssh/authorized_keys; cat .ssh/key")
    for node in (testbed[name] for name in CANDIDATES):
        node.succeed("install -d -o postgres ~postgres/.ssh /srv/wal /srv/disk /srv/disk/extra")
        node.copy_text("/var/lib/postgresql/.ssh/key", key)
        node.copy_text("/etc/pgbackrest.conf", PGBACKREST)
        node.copy_text("/etc/postgresql/17/main/conf.d/production.conf", POSTGRESQL_SETTINGS)
        node.succeed(
            f"systemctl stop postgresql@17-main; pg_conftool 17 main set port {POSTGRESQL_PORT}",
            "cd /etc/postgresql/17/main; sed -i 's/^host /hostssl /' pg_hba.conf; echo 'hostssl replication own all scram-sha-256' >> pg_hba.conf",
            "cd ~postgres/17/main; mv pg_wal /srv/wal; ln -s /srv/wal/pg_wal; systemctl start postgresql@17-main",
        )
    statements = ["CREATE TABLESPACE extra LOCATION '/srv/disk/extra'", POSTGRESQL_SAMPLES, "CREATE USER own REPLICATION PASSWORD 'secret' IN ROLE shop"]
    alpha.succeed(*map(psql, statements), "runuser -u postgres -- pgbackrest --stanza=main stanza-create", timeout=TIMEOUT)


def attach_to_postgresql(testbed: Testbed) -> None:
    source = f"host={ADDRESS} port={POSTGRESQL_PORT} user=own password=secret dbname=shop keepalives_idle=5"
    testbed["alpha"].succeed(psql("CREATE PUBLICATION orders FOR TABLE orders"), "runuser -u postgres -- pgbackrest --stanza=main backup", timeout=TIMEOUT)
    testbed["client"].succeed(
        "pg_conftool 17 main set wal_receiver_timeout 5s; systemctl reload postgresql@17-main; cd /; runuser -u postgres -- createdb shop",
        psql("CREATE TABLE orders (id integer)"),
        psql(f"CREATE SUBSCRIPTION orders CONNECTION '{source}' PUBLICATION orders WITH (failover)"),
        "pg_createcluster 17 replica -o wal_receiver_timeout=5s -- --no-sync; rm -r ~postgres/17/replica; install -d -o postgres /srv/disk",
        f"cd /; runuser -u postgres -- pg_basebackup -d '{source}' -c fast -R -C -S own -D ~postgres/17/replica; systemctl start postgresql@17-replica",
        timeout=TIMEOUT,
    )
    testbed["beta"].wait_until_succeeds(psql("SELECT count(*) FROM pg_replication_slots WHERE slot_name IN ('own', 'orders') AND NOT temporary") + " | grep -x 2", timeout=TIMEOUT)


def check_postgresql(trial: Trial) -> None:
    primary, client = trial.wait_protected(), trial.testbed["client"]
    last = primary.succeed(psql("SELECT max(id) FROM orders")).strip()
    primary.succeed("runuser -u postgres -- pgbackrest --stanza=main check", timeout=TIMEOUT)  # archives the current segment
    restore = "pgbackrest --stanza=main --pg1-path=/var/lib/postgresql/17/restored --tablespace-map-all=/srv/disk/restored restore"
    client.succeed(f"pg_createcluster 17 restored -- --no-sync; rm -r ~postgres/17/restored/*; runuser -u postgres -- {restore}; systemctl start postgresql@17-restored", timeout=TIMEOUT)
    client.wait_until_succeeds(psql("SELECT pg_is_in_recovery()", "restored") + " | grep -x f", timeout=TIMEOUT)
    client.succeed(psql("CREATE TABLE accepts_writes ()", "restored"), timeout=30)
    copies = [(primary, "main"), (trial.other(primary), "main"), (client, "replica"), (client, "restored")]
    orders = f"SELECT md5(string_agg(id::text, ',' ORDER BY id)) FROM orders WHERE id <= {last}"
    expected = primary.succeed(psql(orders)).strip()
    for node, instance in (*copies, (client, "main")):
        node.wait_until_succeeds(f"{psql(orders, instance)} | grep -x {expected}", timeout=TIMEOUT)
    expect_equal("the checksums", [node.succeed(psql("SELECT md5(string_agg(samples::text, ',' ORDER BY n)) FROM samples", instance)) for node, instance in copies])
    links = [trial.testbed[name].succeed("cd ~postgres/17/main; readlink pg_wal pg_tblspc/*").split() for name in CANDIDATES]
    expect_equal("the directories", [["/srv/wal/pg_wal", "/srv/disk/extra"], *links])


def configure_mariadb(node: Node, options: str) -> None:
    node.copy_text("/etc/mysql/mariadb.conf.d/95-production.cnf", f"[client-server]\nport = {MARIADB_PORT}\n[mariadbd]\ninnodb_log_file_size = 16M\n{options}")


def restore_mariadb(client: Node) -> str:
    """Replaces the client's database with the first backup, and returns that backup's position."""
    client.succeed("systemctl stop mariadb; cd /var/lib/mysql; find . -mindepth 1 ! -name '*upgrade_info' -delete; cp -a /srv/backup/. .; chown -R mysql: .; systemctl start mariadb", timeout=TIMEOUT)
    return client.succeed("cut -f3 /srv/backup/mariadb_backup_binlog_info").strip()


def prepare_mariadb(testbed: Testbed) -> None:
    """The backup, from which the user's replica is made too, is older than the cluster."""
    alpha, client = testbed["alpha"], testbed["client"]
    replicated_mariadb.create_samples(alpha)
    for node in (testbed[name] for name in CANDIDATES):
        configure_mariadb(node, "require_secure_transport = ON\nlog_bin = own-bin\n")
        node.succeed("systemctl restart mariadb", timeout=TIMEOUT)
    replicated_mariadb.sql(alpha, "GRANT REPLICATION SLAVE ON *.* TO own IDENTIFIED BY 'secret'")
    alpha.succeed("mariadb-backup --backup --user=root --stream=xbstream > /root/backup", timeout=TIMEOUT)
    client.copy_from_host(f"{alpha.root}/root/backup", "/root/backup")
    client.succeed("install -d -o mysql /srv/backup /srv/log; mbstream -x -C /srv/backup < /root/backup; mariadb-backup --prepare --target-dir=/srv/backup", timeout=TIMEOUT)
    configure_mariadb(client, "server_id = 4\nlog_bin = /srv/log/archive\nlog_slave_updates = ON\nslave_net_timeout = 4\n")
    source = f"master_host = '{ADDRESS}', master_port = {MARIADB_PORT}, master_user = 'own', master_password = 'secret', master_connect_retry = 1"
    replicated_mariadb.sql(client, f"SET GLOBAL gtid_slave_pos = '{restore_mariadb(client)}'; CHANGE MASTER TO {source}, master_use_gtid = slave_pos; START SLAVE")


def check_mariadb(trial: Trial) -> None:
    primary, client = trial.wait_protected(), trial.testbed["client"]
    last = replicated_mariadb.sql(primary, "SELECT MAX(id) FROM shop.orders")
    orders = replicated_mariadb.mariadb(f"SELECT MD5(GROUP_CONCAT(id ORDER BY id)) FROM shop.orders WHERE id <= {last}")
    has_all = f"{orders} | grep -x {primary.succeed(orders).strip()}"
    # The guide's remedy for a replica that has connected before a crashed primary had replayed its last transaction.
    if "Last_IO_Errno: 1236" in client.succeed("mariadb --skip-ssl -Ee 'SHOW SLAVE STATUS'"):
        trial.testbed.log.info("the user's replica has stopped with error 1236; starting it again")
        replicated_mariadb.sql(client, "START SLAVE")
    for node in (trial.other(primary), client):
        node.wait_until_succeeds(has_all, timeout=TIMEOUT)
    expect_equal("the checksums", [replicated_mariadb.describe_samples(node) for node in (primary, trial.other(primary), client)])
    # The replica's binary log is the archive.
    configure_mariadb(client, "")
    restore_mariadb(client)
    client.succeed("mariadb-binlog /srv/log/archive.0????? | mariadb", has_all, timeout=TIMEOUT)


def create_valkey_samples(node: Node, database: int) -> None:
    node.succeed(f"{VALKEY_CLI} -n {database} EVAL {shlex.quote(VALKEY_SAMPLES)} 0")


def describe_valkey_samples(node: Node, database: int) -> list[str]:
    """Returns the server's digests of the values, and the expiry time and the consumer group, which those omit."""
    cli = f"{VALKEY_CLI} -n {database}"
    keys = sorted(node.succeed(f"{cli} KEYS '*'").split())
    expect_equal("the numbers of keys", [VALKEY_SAMPLE_KEYS, len(keys)])
    return node.succeed(f"{cli} DEBUG DIGEST-VALUE {' '.join(keys)}", f"{cli} PEXPIRETIME expiring", f"{cli} XPENDING stream workers").split()


def prepare_valkey(testbed: Testbed) -> None:
    client = testbed["client"]
    client.succeed("cd /root; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=valkey -keyout key.pem -out cert.pem")
    files = {name: client.succeed(f"cat /root/{name}") for name in ("key.pem", "cert.pem")} | {"users.acl": VALKEY_USERS, "production.conf": VALKEY_SETTINGS}
    for node in (testbed[name] for name in (*CANDIDATES, "client")):
        for name, text in files.items():
            node.copy_text(f"/etc/valkey/{name}", text)
        node.succeed("echo 'include /etc/valkey/production.conf' >> /etc/valkey/valkey.conf; systemctl restart valkey-server")
    create_valkey_samples(testbed["alpha"], 1)
    # The program has no option file, and the guide's command must reach the server too.
    client.copy_text("/usr/local/bin/valkey-cli", f'#!/bin/sh\nexec /usr/bin/valkey-cli --tls --cacert /etc/valkey/cert.pem -p {VALKEY_TLS_PORT} "$@"\n')
    client.succeed("chmod +x /usr/local/bin/valkey-cli")


def attach_to_valkey(testbed: Testbed) -> None:
    """The replica has no append-only file, so `WAITAOF` does not count it."""
    client = testbed["client"]
    client.succeed(f"{VALKEY_CLI} CONFIG SET tls-replication yes masteruser own masterauth secret repl-timeout 5", f"{VALKEY_CLI} REPLICAOF {ADDRESS} {VALKEY_TLS_PORT}")
    client.wait_until_succeeds(f"{VALKEY_CLI} ROLE | grep -x connected", timeout=TIMEOUT)
    create_valkey_samples(testbed["alpha"], 2)  # these reach the replicas as commands, and the first ones in a snapshot


def check_valkey(trial: Trial) -> None:
    """Valkey has no log with which to roll a backup forward, so a new snapshot is restored."""
    primary, client = trial.wait_protected(), trial.testbed["client"]
    orders = f"{VALKEY_CLI} SORT_RO orders LIMIT 0 {primary.succeed(f'{VALKEY_CLI} SCARD orders').strip()} | md5sum"
    has_all = f"{orders} | grep {primary.succeed(orders).split()[0]}"

    def compare(node: Node) -> None:
        node.wait_until_succeeds(has_all, timeout=TIMEOUT)
        for database in (1, 2):
            expect_equal("the digests", [describe_valkey_samples(it, database) for it in (primary, node)])

    compare(trial.other(primary))
    compare(client)
    client.succeed(
        f"REDISCLI_AUTH=secret valkey-cli --user own -h {ADDRESS} --rdb /root/backup.rdb",
        "systemctl stop valkey-server; install -o valkey /root/backup.rdb /var/lib/valkey/dump.rdb; systemctl start valkey-server",
        timeout=TIMEOUT,
    )
    compare(client)
    client.succeed(f"{VALKEY_CLI} SET accepts-writes 1")
