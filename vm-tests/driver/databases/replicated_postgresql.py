"""Debian's PostgreSQL with streaming replication."""

from __future__ import annotations

import shlex

from nspawn import Nspawn
from databases.replicated import TIMEOUT, Database, append

PROGRAMS = "/usr/lib/postgresql/17/bin"
SETTINGS = "/etc/postgresql/17/main"


def psql(query: str, database: str = "shop") -> str:
    return f"cd /; runuser -u postgres -- {PROGRAMS}/psql -XqAt -v ON_ERROR_STOP=1 -d {database} -c {shlex.quote(query)}"


def holds(condition: str, database: str = "postgres") -> str:
    return f"{psql(f'SELECT {condition}', database)} | grep -x t"


def sql(node: Nspawn, query: str, database: str = "shop") -> str:
    return node.succeed(psql(query, database), timeout=TIMEOUT).strip()


def await_sql(node: Nspawn, condition: str) -> None:
    node.wait_until_succeeds(holds(condition, "shop"), timeout=TIMEOUT)


class Postgresql(Database):
    UNIT, ENABLED_UNIT, PORT = "postgresql@17-main.service", "postgresql.service", 5432
    DATA = "/var/lib/postgresql/17/main"
    ORIGINAL, OLD = f"{DATA}.hotspare-original/PG_VERSION", f"{DATA}.hotspare-old/PG_VERSION"
    LOGS = f"/var/log/postgresql/* {DATA}/postgresql.auto.conf"
    IS_WRITABLE, IS_READ_ONLY = holds("NOT pg_is_in_recovery()"), holds("pg_is_in_recovery()")
    IS_WAITING = holds("current_setting('synchronous_standby_names') <> ''")
    WRITE, READ_ONLY_ERROR = psql("INSERT INTO orders VALUES (1)"), "read-only transaction"
    PASSWORD = "cut -d: -f5 /run/hotspare-database/default.pgpass"
    EMPTY = f"rm -r {DATA}; runuser -u postgres -- {PROGRAMS}/initdb --no-sync {DATA}"

    def configure(self, machine: Nspawn) -> None:
        append(machine, f"{SETTINGS}/postgresql.conf", "listen_addresses = '*'\n")
        rules = machine.root / SETTINGS.lstrip("/") / "pg_hba.conf"
        rules.write_text("host shop shop all trust\n" + rules.read_text())

    def create(self, node: Nspawn) -> None:
        sql(node, "CREATE USER shop", "postgres")
        sql(node, "CREATE DATABASE shop OWNER shop", "postgres")
        sql(node, "SET ROLE shop; CREATE TABLE orders (id bigint PRIMARY KEY); INSERT INTO orders VALUES (0)")

    def rows(self, node: Nspawn) -> set[int]:
        return set(map(int, sql(node, "SELECT id FROM orders").split()))

    def make_replica(self, node: Nspawn, primary: Nspawn) -> None:
        for candidate in self.candidates:
            candidate.succeed(f"echo 'host replication postgres 192.0.2.{node.number}/32 trust' >> {SETTINGS}/pg_hba.conf; systemctl try-reload-or-restart {self.UNIT}")
        backup = f"runuser -u postgres -- pg_basebackup -h {primary.name} -R -c fast -D {self.DATA}"
        node.succeed(f"systemctl stop {self.UNIT}; rm -r {self.DATA}; cd /; {backup}; systemctl start {self.UNIT}")

    def confine_data(self, node: Nspawn) -> str:
        node.succeed(f"systemctl stop {self.UNIT}; mount --mkdir -t tmpfs -o size=300M tmpfs /srv/small; cp -a {self.DATA} /srv/small")
        node.succeed(f"pg_conftool 17 main set data_directory /srv/small/main; systemctl start {self.UNIT}")
        return "/srv/small"

    def pause_apply(self, standby: Nspawn) -> None:
        sql(standby, "SELECT pg_wal_replay_pause()")

    def discard_log(self, primary: Nspawn) -> None:
        sql(primary, "ALTER SYSTEM SET wal_keep_size = '1MB'")
        sql(primary, "ALTER SYSTEM SET max_slot_wal_keep_size = 0")
        sql(primary, "SELECT pg_reload_conf()")
        await_sql(primary, "NOT bool_or(active) FROM pg_replication_slots")
        for _ in range(4):
            self.await_commits()
            sql(primary, "SELECT pg_switch_wal(); CHECKPOINT")
        sql(primary, "ALTER SYSTEM RESET wal_keep_size")
        sql(primary, "ALTER SYSTEM RESET max_slot_wal_keep_size")
        sql(primary, "SELECT pg_reload_conf()")

    def await_blocked_write(self, primary: Nspawn) -> None:
        await_sql(primary, "count(*) > 0 FROM pg_stat_activity WHERE usename = 'shop' AND wait_event = 'SyncRep' AND query_start < now() - '3s'::interval")
