"""Debian's Valkey with asynchronous replication."""

from __future__ import annotations

from nspawn import Nspawn
from databases.replicated import TIMEOUT, Database, append

SETTINGS = "/etc/valkey/valkey.conf"
CLI = "REDISCLI_AUTH=secret valkey-cli -e"


class Valkey(Database):
    UNIT, ENABLED_UNIT, PORT = "valkey-server.service", "valkey-server.service", 6379
    DATA = "/var/lib/valkey"
    ORIGINAL = ""  # an empty server has nothing to keep
    OLD = f"{DATA}/hotspare-original/appendonlydir"
    LOGS = "/var/log/valkey/* /etc/valkey/*"
    IS_WRITABLE, IS_READ_ONLY = f"{CLI} role | grep -x master", f"{CLI} role | grep -x slave"
    IS_WAITING = f"{CLI} config get min-replicas-to-write | grep -x 1"
    WRITE, READ_ONLY_ERROR = f"{CLI} sadd orders 1", "READONLY"
    PASSWORD = f"{CLI} config get masterauth | tail -1"
    EMPTY = f"rm -r {DATA}/*"

    def configure(self, machine: Nspawn) -> None:
        append(machine, SETTINGS, "bind *\nrequirepass secret\nappendonly yes\n")

    def create(self, node: Nspawn) -> None:
        node.succeed(f"{CLI} sadd orders 0")

    def rows(self, node: Nspawn) -> set[int]:
        return set(map(int, node.succeed(f"{CLI} smembers orders").split()))

    def make_replica(self, node: Nspawn, primary: Nspawn) -> None:
        node.succeed(f"printf 'replicaof {primary.name} 6379\\nmasterauth secret\\n' >> {SETTINGS}; systemctl restart {self.UNIT}")
        node.wait_until_succeeds(f"{CLI} info | grep -cE 'master_link_status:up|aof_rewrite_in_progress:0' | grep -x 2")

    def confine_data(self, node: Nspawn) -> str:
        node.succeed(f"systemctl stop {self.UNIT}; mount -t tmpfs -o size=30M tmpfs {self.DATA}; chown valkey: {self.DATA}; systemctl start {self.UNIT}")
        return self.DATA

    def pause_apply(self, standby: Nspawn) -> None:
        raise NotImplementedError("Valkey applies each write as it arrives")

    def discard_log(self, primary: Nspawn) -> None:
        """Overflows the replication backlog, with enough data to make the synchronization observable."""
        primary.succeed(f"head -c 15M /dev/urandom | {CLI} -x set ballast")

    def await_blocked_write(self, primary: Nspawn) -> None:
        primary.wait_until_succeeds(f"({self.WRITE} 2>&1 || true) | grep NOREPLICAS", timeout=TIMEOUT)
