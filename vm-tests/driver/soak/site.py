"""A cluster from `setup` with a database, an address and a volume, and a client of each."""

from __future__ import annotations

import contextlib
import itertools
import socket
import tempfile
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

import first
import packages
from data_site import DEVICE_FILES
from databases.replicated_postgresql import Postgresql
from fixtures.upgrade import RollingUpgrade
from nspawn import Nspawn, sh

CONFIG = "/etc/hotspare/cluster.kdl"
SETUP = "hotspare setup alpha beta witness --witness witness"
ADDRESSES = {"default": "192.0.2.100", "web": "192.0.2.101", "store": "192.0.2.102"}
FILES = DEVICE_FILES | {
    "etc/ledger.conf": "",
    "srv/store/log": "",
    "etc/systemd/system/ledger.service": "[Service]\nExecStart=/usr/bin/perl /usr/local/lib/ledger\nRestart=on-failure\n",
    "usr/local/lib/ledger": r"""use IO::Socket::INET;
$SIG{PIPE} = 'IGNORE';
open my $log, '>>', '/srv/store/log' or die $!;
my $server = IO::Socket::INET->new(LocalPort => 9000, Listen => 64, ReuseAddr => 1) or die $!;
while (my $peer = $server->accept) {
    $peer->sockopt(SO_RCVTIMEO, pack 'qq', 1, 0);
    <$peer> =~ /(\d+)\n/ or next;
    syswrite $log, " $1\n" and $log->sync or die $!;
    print $peer "stored\n";
}
""",
}


@dataclass
class Client:
    """Sends numbered requests, and records those that get a reply."""

    address: str
    port: int
    answered: list[int] = field(default_factory=list)
    failures: int = 0

    def run(self, is_over: threading.Event) -> None:
        for number in itertools.count():
            if is_over.wait(0.2):
                return
            reply = b""
            with contextlib.suppress(OSError), socket.create_connection((self.address, self.port), 2.5) as server:
                server.settimeout(6)  # a volume waits for a lost replica
                server.sendall(b"GET /%d\n" % number)
                reply = server.recv(99)
            if reply:
                self.answered.append(number)
            else:
                self.failures += 1


class Site:
    def __init__(self, nodes: list[Nspawn], spare: Nspawn, client: Nspawn) -> None:
        """Sets up the database and the volume with the previous release."""
        self.nodes = nodes
        self.spare = spare
        self.release = RollingUpgrade("0.5.0", *nodes)
        self.candidates = nodes[:2]
        self.is_over = threading.Event()
        self.overlaps: set[str] = set()
        self.clients: dict[str, Client] = {}
        for node, (path, text) in itertools.product(self.candidates, FILES.items()):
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
            "systemctl start ledger",
            f"{self.database.setup} --witness witness",
            # Growing a mounted ext4 needs a capability that many containers lack.
            f"{SETUP} --group store --address {ADDRESSES['store']}/24 --unit ledger.service --data /srv/store --size 320M --format xfs",
        )
        self.database.start_writer(client, ADDRESSES["default"])
        sh("ip", "address", "replace", "192.0.2.250/24", "dev", "br1")
        self.add_client("store", 9000)
        threading.Thread(target=self._watch, daemon=True).start()

    def add_client(self, group: str, port: int) -> None:
        self.clients[group] = Client(ADDRESSES[group], port)
        threading.Thread(target=self.clients[group].run, args=[self.is_over], daemon=True).start()

    def reinstall(self, node: Nspawn) -> None:
        """Gives a node that is off its disk from before `setup`, with the version under test."""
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

    def _watch(self) -> None:
        while not self.is_over.wait(0.1):
            # The second reading rules out a handover between the two nodes' tables.
            self.overlaps |= {group for group in ADDRESSES if len(self.holders(group)) > 1 and len(self.holders(group)) > 1}

    def await_service(self) -> None:
        """Waits for a new reply to every client."""
        deadline = time.monotonic() + 45
        for group, client in self.clients.items():
            count = len(client.answered)
            while len(client.answered) == count:
                assert time.monotonic() < deadline, f"the client of {group} is not served"
                time.sleep(0.05)
        self.database.await_commits()
