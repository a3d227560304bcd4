"""A Debian database with its own replication in the lab, and clients whose acknowledged commits are checked."""

from __future__ import annotations

import json
import shlex
from abc import ABC, abstractmethod
from collections.abc import Callable
from itertools import groupby, pairwise
from pathlib import Path
from typing import NamedTuple

import packages
from cluster import VIP4
from fixtures.manual import procedure
from nspawn import Nspawn, sh
from virtual import Virtual

CONFIG = "/etc/hotspare/cluster.kdl"
TIMEOUT = 120
TUNNEL_PORT = 7400
# For how many seconds of writes a failover may lose those that the database has not promised to keep.
LOSS_WINDOW = 5


class Commit(NamedTuple):
    number: int
    time: float
    """On the host's monotonic clock."""
    promised: bool


def await_status(node: Nspawn, text: str) -> str:
    return node.wait_until_succeeds(f"said=$(hotspare status || true); echo \"$said\"; grep -qF {shlex.quote(text)} <<<$said", timeout=TIMEOUT)


def logged(node: Nspawn, text: str) -> int:
    """Counts the messages of the adapter that contain `text`."""
    return node.succeed("journalctl -o cat -u cluster-follow -u cluster-promote").count(text)


def on_disk(node: Nspawn, command: str) -> None:
    """Runs a command on the disk of a container that is off."""
    sh("chroot", str(node.root), "sh", "-ec", command)


def append(machine: Nspawn, path: str, text: str) -> None:
    with (machine.root / path.lstrip("/")).open("a") as file:
        file.write(text)


class Database(ABC):
    """Machines that have the database and hotspare installed, but no cluster yet."""

    UNIT: str
    ENABLED_UNIT: str
    """The unit that the package enables."""
    PORT: int
    DATA: str
    ORIGINAL: str
    OLD: str
    """Files of the data that the first clone and a later one have replaced."""
    LOGS: str
    IS_WRITABLE: str
    IS_READ_ONLY: str
    IS_WAITING: str
    """Commands that succeed if the server is writable, is read-only, or makes writes depend on a standby."""
    WRITE: str
    READ_ONLY_ERROR: str
    """A command that writes as an application does, and its error on a standby."""
    PASSWORD: str
    """A command that prints the replication password on a standby."""
    EMPTY: str
    """A command that replaces the data with that of a new installation."""

    def __init__(self, nodes: list[Nspawn], client: Nspawn, candidates: int = 2) -> None:
        self.nodes, self.client, self.candidates = nodes, client, nodes[:candidates]
        self.log, self.step = client.log_, client.log_.nested
        self.setup = f"hotspare setup alpha beta witness --database {self.UNIT} --address {VIP4}/24 --yes"
        self.writers: list[Nspawn] = []
        self._install_hotspare()
        for machine in (*nodes, client):
            (machine.root / CONFIG.lstrip("/")).unlink(missing_ok=True)
            wants = machine.root / "etc/systemd/system/multi-user.target.wants"
            unused = ["nginx.service", *([] if machine in self.candidates else [self.ENABLED_UNIT])]
            sh("systemctl", f"--root={machine.root}", "disable", *unused, check=False)  # a stock client has no database
            for link in wants.glob("hotspare*"):
                link.unlink()
            machine.copy_from_host(str(Path(__file__).with_name("commit_writer.py")), "/usr/local/lib/commit_writer.py")
            if machine in self.candidates:
                self.configure(machine)
            machine.PAUSE = 0.3
            machine.start()
        for machine in (*nodes, client):
            machine.wait_booted()
        packages.logins(*nodes)
        for node in self.candidates:
            node.wait_until_succeeds(self.IS_WRITABLE, timeout=TIMEOUT)

    def _install_hotspare(self) -> None:
        """Installs the Debian packages on stock machines."""
        if stock := [node for node in self.nodes if not (node.root / "usr/bin/hotspare").exists()]:
            debs = packages.build("0.1.0")
            for node in stock:
                for name in ("hotspare", "hotspare-databases", "hotspare-scripts"):
                    node.copy_from_host(str(next(debs.glob(f"{name}_*.deb"))), f"/root/{name}.deb")
                on_disk(node, "dpkg -i /root/*.deb; rm /root/*.deb")

    @abstractmethod
    def configure(self, machine: Nspawn) -> None:
        """Makes the server listen on the network, before the machine boots."""

    @abstractmethod
    def create(self, node: Nspawn) -> None:
        """Creates what the client needs."""

    @abstractmethod
    def rows(self, node: Nspawn) -> set[int]:
        """Returns the client's rows."""

    @abstractmethod
    def make_replica(self, node: Nspawn, primary: Nspawn) -> None:
        """Sets up replication as an administrator would without hotspare."""

    @abstractmethod
    def pause_apply(self, standby: Nspawn) -> None:
        """Keeps the standby from applying what it receives."""

    @abstractmethod
    def discard_log(self, primary: Nspawn) -> None:
        """Removes the log that an absent standby needs."""

    @abstractmethod
    def await_blocked_write(self, primary: Nspawn) -> None:
        """Waits until a client's write cannot complete for lack of a standby."""

    def confine_data(self, node: Nspawn) -> str:
        """Moves the data to a small file system until the next boot, and returns its mount point."""
        raise NotImplementedError

    def cut_replication(self, node: Nspawn) -> None:
        """Silently blocks the node's connections to other databases."""
        node.succeed(f"nft 'add table inet cut; add chain inet cut out {{ type filter hook output priority 0; }}; add rule inet cut out oif != lo tcp dport {{ {self.PORT}, {TUNNEL_PORT} }} drop'")

    def restore_replication(self, node: Nspawn) -> None:
        node.succeed("nft delete table inet cut")

    def set_up(self, more: str = "", settings: str | None = None) -> str:
        """Runs `hotspare setup`, starts the client and returns the command's output."""
        first = self.nodes[0]
        witnesses = "".join(f" --witness {node.name}" for node in self.nodes if node not in self.candidates)
        output = first.succeed(f"{self.setup}{witnesses} {more}", timeout=300)
        if settings is None:  # these allow many failovers in a row on a busy host
            settings = f'outage-budget "{10 if isinstance(first, Virtual) else 4}s"; hold-down "1s"; boot-grace "2s"; moves-per-hour 0'
        if settings:
            first.succeed(f"sed -i 's/^    replica /    {settings}\\n&/' {CONFIG}; hotspare push --yes", timeout=TIMEOUT)
        self.start_writer(self.client, VIP4)
        return output

    def procedure(self, heading: str, replacements: dict[str, str] | None = None) -> list[Callable[[], None]]:
        """Returns the steps of a procedure in the manual."""
        return procedure("database-administration.md", heading, self.nodes, replacements)

    def start_writer(self, machine: Nspawn, hosts: str) -> None:
        self.writers.append(machine)
        writer = f"python3 -IS /usr/local/lib/commit_writer.py {self.PORT} {len(self.writers) * 10**9} /root/commits {hosts}"
        machine.succeed(f"touch /root/commits; systemd-run -q --unit=writer {writer}")

    @staticmethod
    def commits(machine: Nspawn) -> list[Commit]:
        """Returns the acknowledged rows of a machine's client."""
        lines = (machine.root / "root/commits").read_text().split("\n")[:-1]
        return [Commit(int(number), float(time), promised == "1") for number, time, promised in map(str.split, lines)]

    def await_commits(self, machine: Nspawn | None = None, count: int = 3) -> None:
        machine = machine or self.client
        machine.wait_until_succeeds(f"test $(wc -l < /root/commits) -gt {len(self.commits(machine)) + count}", timeout=TIMEOUT)

    def longest_pause(self, since: float) -> float:
        return max(after.time - before.time for before, after in pairwise(self.commits(self.client)) if after.time >= since)

    def assert_has_all(self, node: Nspawn) -> int:
        """Checks the node's rows against the commits that were acknowledged so far, and returns their number."""
        logs = [self.commits(writer) for writer in set(self.writers)]
        rows, count = self.rows(node), sum(map(len, logs))
        assert count, "no commit was acknowledged"
        for commits in logs:
            missing = [commit.number for commit in commits if commit.promised and commit.number not in rows]
            assert not missing, f"{node.name} lacks {len(missing)} of {count} acknowledged commits: {missing[:10]}"
            for is_stored, run in groupby(commits, lambda commit: commit.number in rows):
                times = [commit.time for commit in run]
                assert is_stored or times[-1] - times[0] <= LOSS_WINDOW, f"{node.name} lacks the writes of {times[-1] - times[0]:.1f} s"
        return count

    def primary(self) -> Nspawn:
        return next(node for node in self.candidates if node.execute("hotspare-lease show default")[0] == 0)

    def expect_primary(self, node: Nspawn) -> None:
        """Waits until the node serves the client, and checks its data and that no other database is writable."""
        node.wait_until_succeeds("systemctl is-active cluster-primary.target", timeout=TIMEOUT)
        self.await_commits()
        self.assert_has_all(node)
        for other in self.candidates:
            if other is not node and other.process:
                other.fail(self.IS_WRITABLE)

    def await_in_sync(self, primary: Nspawn, *standbys: Nspawn) -> None:
        """Waits until exactly these nodes are recorded, and the standbys are eligible."""
        names = json.dumps(sorted(node.name for node in (primary, *standbys)))
        ready = json.dumps([node.name for node in standbys])
        test = f'.role == "primary" and (.copies | sort) == {names} and {ready} - [.candidates[] | select(.ready).name] == []'
        primary.wait_until_succeeds(f"hotspare status --json | jq -e '.groups[0] | {test}'", timeout=TIMEOUT)

    def expect_protected(self, primary: Nspawn) -> None:
        self.expect_primary(primary)
        self.await_in_sync(primary, *(node for node in self.candidates if node is not primary))
        self.client.wait_until_succeeds("tail -1 /root/commits | grep ' 1$'", timeout=TIMEOUT)  # the promise is not empty

    def switch_to(self, node: Nspawn) -> None:
        node.succeed(f"hotspare switchover --to {node.name}", timeout=TIMEOUT)
        self.expect_protected(node)

    def expect_no_primary(self, node: Nspawn, reason: str) -> None:
        """Checks that status gives the reason, and that the node stays read-only even when an operator asks for it."""
        await_status(node, reason)
        await_status(node, "DOWN")
        node.fail(f"hotspare switchover --to {node.name}", timeout=TIMEOUT)
        node.fail("systemctl is-active cluster-primary.target", self.IS_WRITABLE)
