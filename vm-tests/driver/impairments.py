"""Faults that degrade a link or a disk without breaking it. Each lasts for the duration of a `with` block."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from nspawn import NETWORKS, Nspawn, sh


@contextmanager
def _dropped_by_switch(node: Nspawn, matches: list[str]) -> Iterator[None]:
    """Drops packets in the lab's bridges, where no node can see the rules. `node` only supplies the program."""
    nft = ("chroot", str(node.root), "/usr/sbin/nft")
    rules = "".join(f"{match} drop; " for match in matches)
    sh(*nft, f"table bridge faults {{ chain forward {{ type filter hook forward priority 0; {rules}}}; }}")
    try:
        yield
    finally:
        sh(*nft, "delete table bridge faults")


@contextmanager
def lossy_ports(nodes: list[Nspawn], network: int, percent: int, directions: tuple[str, ...] = ("iifname", "oifname")) -> Iterator[None]:
    """Drops a share of the packets that the nodes send (`iifname`) and receive (`oifname`) on one network."""
    ports = [f'{direction} "v{network}-{node.name}"' for node in nodes for direction in directions]
    with _dropped_by_switch(nodes[0], [f"{port} numgen random mod 100 < {percent}" for port in ports]):
        yield


@contextmanager
def separated(one: Nspawn, other: Nspawn) -> Iterator[None]:
    """Blocks all traffic between two nodes. Both still reach every other node."""
    pairs = ((one, other), (other, one))
    with _dropped_by_switch(one, [f'iifname "v{net}-{source.name}" oifname "v{net}-{target.name}"' for net in NETWORKS for source, target in pairs]):
        yield


@contextmanager
def slow_voter_disk(container: Nspawn, milliseconds: int) -> Iterator[None]:
    """Delays every synced write of the arbiter."""
    pid = next(container.cgroup.rglob("hotspare-arbiter.service/cgroup.procs")).read_text().split()[0]
    command = ["strace", "-fqq", "-o/dev/null", "-p", pid, "--trace=fsync,fdatasync", f"--inject=fsync,fdatasync:delay_exit={milliseconds}ms"]
    with subprocess.Popen(command) as tracer:
        try:
            yield
        finally:
            tracer.terminate()


@contextmanager
def slow_backing(node: Nspawn, volume: str = "data") -> Iterator[None]:
    """Makes a replica's disk complete its I/O only about once a second."""
    node.succeed(f"systemd-run -q --collect --unit=slow-backing sh -c 'while hotspare-replicate stall {volume} 1; do sleep 1.1; done'")
    try:
        yield
    finally:
        node.succeed("systemctl stop slow-backing")
