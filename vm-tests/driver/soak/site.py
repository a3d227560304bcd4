"""A cluster from `setup` with a database, an address and a volume, and a client of each."""

from __future__ import annotations

import contextlib
import itertools
import tempfile
import threading
import time
from pathlib import Path

import first
import packages
from data_site import DEVICE_FILES
from databases.replicated_postgresql import Postgresql
from fixtures.upgrade import RollingUpgrade
from nspawn import Nspawn, sh

from soak import processes
from soak.bounds import BUDGET, Allowance
from soak.services import FILES, Client

CONFIG = "/etc/hotspare/cluster.kdl"
SETUP = f"hotspare setup alpha beta witness --witness witness --outage-budget {BUDGET}s"
ADDRESSES = {"default": "192.0.2.100", "web": "192.0.2.101", "store": "192.0.2.102"}
# How long a wait outlasts the event's limit, so that the event can finish and the oracle can report the real outage.
OVERTIME = 45


class Site:
    def __init__(self, nodes: list[Nspawn], spare: Nspawn, client: Nspawn, release: str | None = None) -> None:
        """Sets up the database and the volume with `release`, or else with the version under test."""
        self.nodes = nodes
        self.spare = spare
        self.release = RollingUpgrade(release, *nodes) if release else None
        self.candidates = nodes[:2]
        self.is_over = threading.Event()
        self.overlaps: set[str] = set()
        self.were_active: set[tuple[str, Nspawn]] = set()
        self.reinstalled: Nspawn | None = None
        """It runs its own services until it has joined again."""
        self.allowed = Allowance()
        self.discarded: set[int] = set()
        """The writes that restoring a backup has undone."""
        self.clients: dict[str, Client] = {}
        for node, (path, text) in itertools.product(self.candidates, (DEVICE_FILES | FILES).items()):
            (node.root / path).parent.mkdir(parents=True, exist_ok=True)
            (node.root / path).write_text(text)

        sh("mount", "-o", "remount,size=8g", str(spare.root.parents[1]))  # for the disks of replaced machines
        self.database = Postgresql(nodes, client)
        spare.start()
        nodes[0].succeed("rm /root/.ssh/id_ed25519")
        packages.logins(*nodes, spare)
        for node in self.candidates:
            node.succeed("systemctl enable --now nginx")
        for node in (*nodes, spare):
            sh("cp", "-a", str(node.root.with_name("upper")), str(node.root.with_name("image")))

        self.database.create(nodes[0])
        nodes[0].succeed(
            "systemctl start ledger front",
            f"{self.database.setup} --witness witness --outage-budget {BUDGET}s",
            # Growing a mounted ext4 needs a capability that many containers lack.
            f"{SETUP} --group store --address {ADDRESSES['store']}/24 --unit ledger.service --unit front.service --data /srv/store --size 320M --format xfs",
        )
        self.database.start_writer(client, ADDRESSES["default"])
        sh("ip", "address", "replace", "192.0.2.250/24", "dev", "br1")
        self.add_client("store", 9000)
        threading.Thread(target=self._watch, daemon=True).start()
        nodes[0].wait_until_succeeds("hotspare status")
        self.await_service()

    def add_client(self, group: str, port: int) -> None:
        self.clients[group] = Client(ADDRESSES[group], port)
        threading.Thread(target=self.clients[group].run, args=[self.is_over], daemon=True).start()

    def reinstall(self, node: Nspawn) -> None:
        """Gives a node that is off its disk from before `setup`, with the version under test."""
        self.reinstalled = node
        disk = Path(tempfile.mkdtemp(dir=node.root.parent))
        (disk / "work").mkdir()
        sh("cp", "-a", str(node.root.with_name("image")), str(disk / "upper"))
        sh("umount", "-l", str(node.root))
        sh("mount", "-t", "overlay", "overlay", "-o", f"lowerdir={node.tree},upperdir={disk}/upper,workdir={disk}/work", str(node.root))
        first.replace_files(node, first.current(node))

    def holders(self, group: str) -> list[Nspawn]:
        """Returns the nodes that have the group's address."""
        found = []
        for node in self.candidates:
            with contextlib.suppress(OSError):
                if f" {ADDRESSES[group]}\n" in Path(f"/proc/{node.leader}/net/fib_trie").read_text():
                    found.append(node)
        return found

    def standby(self, group: str) -> Nspawn:
        return next(node for node in self.candidates if node not in self.holders(group))

    def acknowledged(self) -> set[int]:
        return {reply.number for reply in self.clients["store"].replies} - self.discarded

    def _active(self) -> dict[str, set[Nspawn]]:
        """Returns the nodes that have each group's address or run one of its processes."""
        running = processes.running([node for node in self.candidates if node is not self.reinstalled])
        return {group: running.get(group, set()) | set(self.holders(group)) for group in ADDRESSES}

    def _watch(self) -> None:
        while not self.is_over.wait(0.1):
            for group, nodes in self._active().items():
                self.were_active.update((group, node) for node in nodes)
                # The second reading rules out a handover during the first.
                if len(nodes) > 1 and len(self._active()[group]) > 1:
                    self.overlaps.add(group)

    def await_service(self) -> None:
        """Waits until every client has a reply to a new request."""
        began = time.monotonic()
        for group, client in self.clients.items():
            seconds = self.allowed.limit(group) + OVERTIME
            while not client.replies or client.replies[-1].asked < began:
                assert time.monotonic() < began + seconds, f"the client of {group} is not served after {seconds} s"
                time.sleep(0.05)
        self.database.await_commits()
