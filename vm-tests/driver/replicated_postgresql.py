"""Debian's PostgreSQL with its own replication in the lab, and clients whose acknowledged commits are checked."""

from __future__ import annotations

import json
import shlex
from itertools import pairwise
from pathlib import Path

import packages
from cluster import VIP4
from nspawn import Nspawn, sh

UNIT = "postgresql@17-main.service"
DATA = "/var/lib/postgresql/17/main"
CONFIG = "/etc/hotspare/cluster.kdl"
SETUP = f"hotspare setup alpha beta witness --database {UNIT} --address {VIP4}/24 --yes"
# These allow many failovers in a row on a busy host.
SETTINGS = 'outage-budget "4s"; hold-down "1s"; boot-grace "2s"; moves-per-hour 0'
TIMEOUT = 120


def psql(query: str, database: str = "shop") -> str:
    return f"cd /; runuser -u postgres -- /usr/lib/postgresql/17/bin/psql -XqAt -v ON_ERROR_STOP=1 -d {database} -c {shlex.quote(query)}"


def sql(node: Nspawn, query: str, database: str = "shop") -> str:
    return node.succeed(psql(query, database), timeout=TIMEOUT).strip()


def await_sql(node: Nspawn, condition: str) -> None:
    node.wait_until_succeeds(f"{psql(f'SELECT {condition}')} | grep -x t", timeout=TIMEOUT)


def await_status(node: Nspawn, text: str) -> str:
    return node.wait_until_succeeds(f"said=$(hotspare status || true); echo \"$said\"; grep -qF {shlex.quote(text)} <<<$said", timeout=TIMEOUT)


def logged(node: Nspawn, text: str) -> int:
    """Counts the messages of the adapter that contain `text`."""
    return node.succeed("journalctl -o cat -u cluster-follow -u cluster-promote").count(text)


def cut_replication(node: Nspawn) -> None:
    """Silently blocks the node's connections to other databases."""
    node.succeed("nft 'add table inet cut; add chain inet cut out { type filter hook output priority 0; }; add rule inet cut out oif != lo tcp dport 5432 drop'")


def restore_replication(node: Nspawn) -> None:
    node.succeed("nft delete table inet cut")


class Database:
    """Machines that have PostgreSQL and hotspare installed, but no cluster yet."""

    def __init__(self, nodes: list[Nspawn], client: Nspawn, candidates: int = 2) -> None:
        self.nodes, self.client, self.candidates = nodes, client, nodes[:candidates]
        self.writers: list[Nspawn] = []
        for machine in (*nodes, client):
            (machine.root / CONFIG.lstrip("/")).unlink(missing_ok=True)
            unused = ["nginx", *([] if machine in self.candidates else ["postgresql"])]
            sh("systemctl", f"--root={machine.root}", "disable", *unused)
            for link in (machine.root / "etc/systemd/system/multi-user.target.wants").glob("hotspare*"):
                link.unlink()
            machine.copy_from_host(str(Path(__file__).with_name("commit_writer.py")), "/usr/local/lib/commit_writer.py")
            with (machine.root / "etc/postgresql/17/main/postgresql.conf").open("a") as settings:
                settings.write("listen_addresses = '*'\n")
            rules = machine.root / "etc/postgresql/17/main/pg_hba.conf"
            rules.write_text("host shop shop all trust\n" + rules.read_text())
            machine.PAUSE = 0.2
            machine.start()
        for machine in (*nodes, client):
            machine.wait_booted()
        packages.logins(*nodes)

    def create(self, node: Nspawn) -> None:
        sql(node, "CREATE USER shop", "postgres")
        sql(node, "CREATE DATABASE shop OWNER shop", "postgres")
        sql(node, "SET ROLE shop; CREATE TABLE orders (id bigint PRIMARY KEY)")

    def set_up(self, more: str = "", settings: str = SETTINGS) -> str:
        """Runs `hotspare setup`, starts the client and returns the command's output."""
        first = self.nodes[0]
        witnesses = "".join(f" --witness {node.name}" for node in self.nodes if node not in self.candidates)
        output = first.succeed(f"{SETUP}{witnesses} {more}", timeout=300)
        if settings:
            first.succeed(f"sed -i 's/^    replica /    {settings}\\n&/' {CONFIG}; hotspare push --yes", timeout=TIMEOUT)
        self.start_writer(self.client, VIP4)
        return output

    def start_writer(self, machine: Nspawn, hosts: str) -> None:
        self.writers.append(machine)
        machine.succeed(f"touch /root/commits; systemd-run -q --unit=writer python3 -IS /usr/local/lib/commit_writer.py {len(self.writers) * 10**9} /root/commits {hosts}")

    @staticmethod
    def commits(machine: Nspawn) -> list[tuple[int, float]]:
        """Returns the acknowledged rows of a machine's client, each with its time on the host's monotonic clock."""
        lines = (machine.root / "root/commits").read_text().split("\n")[:-1]
        return [(int(number), float(time)) for number, time in map(str.split, lines)]

    def await_commits(self, machine: Nspawn | None = None) -> None:
        machine = machine or self.client
        machine.wait_until_succeeds(f"test $(wc -l < /root/commits) -gt {len(self.commits(machine)) + 3}", timeout=TIMEOUT)

    def longest_pause(self, since: float) -> float:
        return max(after - before for (_, before), (_, after) in pairwise(self.commits(self.client)) if after >= since)

    def assert_has_all(self, node: Nspawn) -> int:
        """Checks that the node has every commit that was acknowledged so far, and returns their number."""
        acknowledged = {number for writer in self.writers for number, _ in self.commits(writer)}
        missing = acknowledged - {int(row) for row in sql(node, "SELECT id FROM orders").split()}
        assert acknowledged, "no commit was acknowledged"
        assert not missing, f"{node.name} lacks {len(missing)} of {len(acknowledged)} acknowledged commits: {sorted(missing)[:10]}"
        return len(acknowledged)

    def expect_primary(self, node: Nspawn) -> None:
        """Waits until the node serves the client, and checks its data and that no other database is writable."""
        node.wait_until_succeeds("systemctl is-active cluster-primary.target", timeout=TIMEOUT)
        self.await_commits()
        self.assert_has_all(node)
        for other in self.candidates:
            if other is not node and other.process:
                other.fail(f"{psql('SELECT pg_is_in_recovery()')} | grep -x f")

    def await_in_sync(self, primary: Nspawn, *standbys: Nspawn) -> None:
        """Waits until exactly these nodes are recorded, and the standbys are eligible."""
        names = json.dumps(sorted(node.name for node in (primary, *standbys)))
        ready = json.dumps([node.name for node in standbys])
        test = f'.role == "primary" and (.copies | sort) == {names} and {ready} - [.candidates[] | select(.ready).name] == []'
        primary.wait_until_succeeds(f"hotspare status --json | jq -e '.groups[0] | {test}'", timeout=TIMEOUT)

    def expect_protected(self, primary: Nspawn) -> None:
        self.expect_primary(primary)
        self.await_in_sync(primary, *(node for node in self.candidates if node is not primary))

    def switch_to(self, node: Nspawn) -> None:
        node.succeed(f"hotspare switchover --to {node.name}", timeout=TIMEOUT)
        self.expect_protected(node)

    def expect_no_primary(self, node: Nspawn, reason: str) -> None:
        """Checks that status gives the reason, and that the node stays read-only even when an operator asks for it."""
        await_status(node, reason)
        await_status(node, "DOWN")
        node.fail(f"hotspare switchover --to {node.name}", timeout=TIMEOUT)
        node.fail("systemctl is-active cluster-primary.target", f"{psql('SELECT pg_is_in_recovery()')} | grep -x f")
