"""A cluster from `setup` with a database, an address and a volume, and a client of each."""

from __future__ import annotations

import contextlib
import itertools
import socket
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

from data_site import DEVICE_FILES
from databases.replicated_postgresql import Postgresql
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
    def __init__(self, nodes: list[Nspawn], client: Nspawn) -> None:
        self.nodes = nodes
        self.candidates = nodes[:2]
        self.is_over = threading.Event()
        self.overlaps: set[str] = set()
        self.clients = {"web": Client(ADDRESSES["web"], 80), "store": Client(ADDRESSES["store"], 9000)}
        for node, (path, text) in itertools.product(self.candidates, FILES.items()):
            (node.root / path).parent.mkdir(parents=True, exist_ok=True)
            (node.root / path).write_text(text)

        first = nodes[0]
        self.database = Postgresql(nodes, client)
        self.database.create(first)
        for node in self.candidates:
            node.succeed("systemctl enable --now nginx")
        first.succeed(
            "systemctl start ledger",
            f"{self.database.setup} --witness witness",
            f"{SETUP} --group web --address {ADDRESSES['web']}/24 --check nginx.service",
            f"{SETUP} --group store --address {ADDRESSES['store']}/24 --unit ledger.service --data /srv/store --size 48M --copy-from alpha",
        )
        self.database.start_writer(client, ADDRESSES["default"])
        sh("ip", "address", "replace", "192.0.2.250/24", "dev", "br1")
        for each in self.clients.values():
            threading.Thread(target=each.run, args=[self.is_over], daemon=True).start()
        threading.Thread(target=self._watch, daemon=True).start()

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
