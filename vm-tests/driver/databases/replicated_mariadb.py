"""Debian's MariaDB with semi-synchronous replication."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from nspawn import Nspawn
from databases.replicated import TIMEOUT, Database, append

OPTIONS = "/etc/mysql/mariadb.conf.d/90-lab.cnf"


def mariadb(query: str) -> str:
    return f"mariadb --skip-ssl -NB -e {shlex.quote(query)}"


def holds(condition: str) -> str:
    return f"{mariadb(f'SELECT {condition}')} | grep -x 1"


def sql(node: Nspawn, query: str) -> str:
    return node.succeed(mariadb(query), timeout=TIMEOUT).strip()


def await_waiter(primary: Nspawn, statement: str) -> None:
    """Waits until a statement that begins with `statement` waits for the standby."""
    waits = f"state = 'Waiting for semi-sync ACK from slave' AND info LIKE '{statement}%'"
    primary.wait_until_succeeds(holds(f"COUNT(*) FROM information_schema.processlist WHERE {waits}"), timeout=TIMEOUT)


def create_samples(node: Nspawn) -> None:
    """Creates the database `samples`, whose values and definitions are hard to copy."""
    node.copy_from_host(str(Path(__file__).with_name("mariadb_samples.sql")), "/root/samples.sql")
    node.succeed("mariadb --skip-ssl --default-character-set=utf8mb4 < /root/samples.sql", timeout=TIMEOUT)


def describe_samples(node: Nspawn) -> list[str]:
    """Returns the definitions in `samples`, and the server's checksums of the stored bytes."""
    definitions = node.succeed("mariadb-dump --skip-ssl --no-data --routines --events --skip-comments samples", timeout=TIMEOUT)
    checksums = sql(node, "SET NAMES utf8mb4; USE samples; CHECKSUM TABLE numbers, times, strings, others, large, `Odd ``näme'; x`, history, periods, child")
    assert "NULL" not in checksums, checksums
    return [*definitions.splitlines(), *checksums.splitlines(), sql(node, "SELECT *, samples.twice(a) FROM samples.computed, samples.doubled")]


class Mariadb(Database):
    UNIT, ENABLED_UNIT, PORT = "mariadb.service", "mariadb.service", 3306
    DATA = "/var/lib/mysql"
    ORIGINAL, OLD = f"{DATA}.hotspare-original/ibdata1", f"{DATA}.hotspare-old/ibdata1"
    LOGS = f"/etc/mysql/mariadb.conf.d/* {DATA}/hotspare-bin.*"
    IS_WRITABLE, IS_READ_ONLY = holds("@@read_only = 0"), holds("@@read_only")
    IS_WAITING = holds("@@rpl_semi_sync_master_enabled")
    WRITE, READ_ONLY_ERROR = mariadb("INSERT INTO shop.orders VALUES (1)") + " -u shop -h 127.0.0.1", "--read-only"
    PASSWORD = "sed -n s/^password=//p /run/hotspare-database/default.cnf"
    EMPTY = f"rm -r {DATA}; mariadb-install-db --user=mysql --skip-test-db --skip-log-bin --force"

    def configure(self, machine: Nspawn) -> None:
        # The machines' disks are in memory, so the redo log is small.
        append(machine, OPTIONS, "[mariadbd]\nbind-address = *\ninnodb_log_file_size = 8M\n")

    def create(self, node: Nspawn) -> None:
        sql(node, "CREATE DATABASE shop; CREATE USER shop; GRANT ALL ON shop.* TO shop")
        sql(node, "CREATE TABLE shop.orders (id bigint PRIMARY KEY); INSERT INTO shop.orders VALUES (0)")

    def rows(self, node: Nspawn) -> set[int]:
        return set(map(int, sql(node, "SELECT id FROM shop.orders").split()))

    def make_replica(self, node: Nspawn, primary: Nspawn) -> None:
        primary.succeed(f"install -d -o mysql /var/log/mysql; printf 'server_id = 7\\nlog_bin = /var/log/mysql/own-bin\\n' >> {OPTIONS}; systemctl restart mariadb")
        sql(primary, "CREATE USER own; GRANT REPLICATION SLAVE ON *.* TO own")
        self.create(node)
        sql(node, f"CHANGE MASTER TO master_host = '{primary.name}', master_user = 'own', master_ssl = 0, master_use_gtid = slave_pos; START SLAVE")
        node.wait_until_succeeds(holds(f"@@gtid_slave_pos = '{sql(primary, 'SELECT @@gtid_binlog_pos')}'"))

    def confine_data(self, node: Nspawn) -> str:
        node.succeed(f"systemctl stop {self.UNIT}; mount --mkdir -t tmpfs -o size=300M,mode=755 tmpfs /srv/small; cp -a {self.DATA} /srv/small")
        node.succeed(f"echo 'datadir = /srv/small/mysql' >> {OPTIONS}; systemctl start {self.UNIT}")
        return "/srv/small"

    def pause_apply(self, standby: Nspawn) -> None:
        sql(standby, "STOP SLAVE SQL_THREAD")

    def discard_log(self, primary: Nspawn) -> None:
        # The ballast makes the clone observable.
        sql(primary, "USE shop; CREATE TABLE ballast AS SELECT seq, RANDOM_BYTES(1000) AS padding FROM seq_1_to_10000")
        sql(primary, "FLUSH BINARY LOGS")
        purge = f"SET GLOBAL slave_connections_needed_for_purge = 0; PURGE BINARY LOGS TO '{sql(primary, 'SHOW MASTER STATUS').split()[0]}'"
        primary.wait_until_succeeds(f"{mariadb(purge)}; test $({mariadb('SHOW BINARY LOGS')} | wc -l) = 1", timeout=TIMEOUT)

    @contextmanager
    def lose_acknowledgements(self, primary: Nspawn, standby: Nspawn) -> Iterator[None]:
        """Lets the standby apply what the block logs, but not acknowledge it. The standby then reconnects."""
        dump = sql(primary, "SELECT id FROM information_schema.processlist WHERE command = 'Binlog Dump'")
        # TCP would soon stop sending through a cut, so the log first collects in the socket of the stopped server.
        standby.succeed(f"systemctl kill --kill-whom=main -s STOP {self.UNIT}")
        yield
        primary.wait_until_succeeds(holds(f"state LIKE 'Master has sent all%' FROM information_schema.processlist WHERE id = {dump}"), timeout=TIMEOUT)
        primary.wait_until_fails(f"ss -Hti state established sport {self.PORT} | grep -E 'unacked|notsent'", timeout=TIMEOUT)
        self.cut_replication(standby)
        standby.succeed(f"systemctl kill --kill-whom=main -s CONT {self.UNIT}")
        standby.wait_until_succeeds(holds(f"@@gtid_slave_pos = '{sql(primary, 'SELECT @@gtid_binlog_pos')}'"), timeout=TIMEOUT)
        # On the old connection, TCP would deliver the acknowledgements after the cut.
        primary.execute(mariadb(f"KILL {dump}"))
        primary.wait_until_succeeds(holds(f"COUNT(*) = 0 FROM information_schema.processlist WHERE id = {dump}"), timeout=TIMEOUT)
        await_waiter(primary, "")
        self.restore_replication(standby)

    def await_blocked_write(self, primary: Nspawn) -> None:
        primary.wait_until_succeeds(holds("COUNT(*) > 0 FROM information_schema.processlist WHERE user = 'shop' AND command = 'Query' AND time >= 3"), timeout=TIMEOUT)
