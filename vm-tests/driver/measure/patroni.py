"""Debian's Patroni and etcd in the lab, in synchronous mode and otherwise with their default timing."""

from __future__ import annotations

import json

from nspawn import Nspawn
from databases.replicated import TIMEOUT
from databases.replicated_postgresql import PROGRAMS

CONFIG = "/etc/patroni/config.yml"
PATRONICTL = f"patronictl -c {CONFIG}"


def address(node: Nspawn) -> str:
    return f"192.0.2.{node.number}"


class Patroni:
    """PostgreSQL on `candidates`, and an etcd member on each of `nodes`."""

    def __init__(self, nodes: list[Nspawn], candidates: list[Nspawn]) -> None:
        self.nodes, self.candidates = nodes, candidates
        members = ",".join(f"{node.name}=http://{address(node)}:2380" for node in nodes)
        for node in nodes:
            peer, client = f"http://{address(node)}:2380", f"http://{address(node)}:2379"
            options = {"NAME": node.name, "DATA_DIR": "/var/lib/etcd/bench", "INITIAL_CLUSTER": members, "LISTEN_PEER_URLS": peer}
            options |= {"INITIAL_ADVERTISE_PEER_URLS": peer, "LISTEN_CLIENT_URLS": client, "ADVERTISE_CLIENT_URLS": client}
            node.copy_text("/etc/default/etcd", "".join(f"ETCD_{name}={value}\n" for name, value in options.items()))
            node.succeed("systemctl restart --no-block etcd")
        for node in candidates:
            node.copy_text(CONFIG, json.dumps(self._config(node)))
            node.succeed(f"chmod 644 {CONFIG}; systemctl enable --now patroni")

    def _config(self, node: Nspawn) -> dict[str, object]:
        return {
            "scope": "bench",
            "name": node.name,
            "etcd3": {"hosts": [f"{address(member)}:2379" for member in self.nodes]},
            "restapi": {"listen": f"{address(node)}:8008", "connect_address": f"{address(node)}:8008"},
            "bootstrap": {"dcs": {"synchronous_mode": True, "postgresql": {"use_pg_rewind": True}}, "initdb": ["data-checksums"]},
            "postgresql": {
                "listen": "*:5432",
                "connect_address": f"{address(node)}:5432",
                "data_dir": "/var/lib/postgresql/patroni",
                "bin_dir": PROGRAMS,
                "pg_hba": ["local all all peer", "host all all all trust", "host replication all all trust"],
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
            },
        }

    def await_protected(self) -> Nspawn:
        """Waits for a synchronous standby, and returns the leader."""
        leader = 'select(any(.Role == "Sync Standby" and .State == "streaming")) | .[] | select(.Role == "Leader").Member'
        output = self.candidates[0].wait_until_succeeds(f"{PATRONICTL} list -f json 2>/dev/null | jq -er '{leader}'", timeout=2 * TIMEOUT)
        return next(node for node in self.candidates if node.name == output.strip())

    def switch_to(self, node: Nspawn) -> None:
        node.succeed(f"{PATRONICTL} switchover --force --candidate {node.name}", timeout=TIMEOUT)

    def remove(self) -> None:
        for node in self.candidates:
            node.succeed("systemctl disable --now patroni", timeout=TIMEOUT)
        for node in self.nodes:
            node.succeed("systemctl disable --now etcd", timeout=TIMEOUT)
