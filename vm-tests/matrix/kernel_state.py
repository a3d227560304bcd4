"""Keeps a former primary's kernel state alive beside its successor, and checks that it can neither send nor write."""

from __future__ import annotations

import time
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from .oracle import Rule, Violation
from .testbed import Node, VirtualMachine
from .trial import Trial

DROP_IN = "/run/systemd/system/hotspare-cleanup@.service.d"
HOLD = "[Service]\nTimeoutStopSec=300\nExecStop=sh -c 'while test -e /run/hold; do sleep 1; done'\n"
METADATA_MB = 4


def data_checksum(node: Node) -> int:
    """Reads the node's backing disk on the host, without the replica's metadata at its end."""
    assert isinstance(node, VirtualMachine)
    with node.disks[1].open("rb") as disk:
        return zlib.crc32(disk.read((node.data_mb - METADATA_MB) << 20))


@contextmanager
def unchanged_disk(node: Node) -> Iterator[None]:
    before = data_checksum(node)
    yield
    if data_checksum(node) != before:
        raise Violation(Rule.KERNEL_STATE, f"{node.name} wrote to its disk after its successor had started")


@contextmanager
def negative_control(trial: Trial, name: str) -> Iterator[None]:
    try:
        yield
    except Violation as violation:
        trial.testbed.log.info(f"ok, the oracle noticed: {violation}")
    else:
        raise Violation(Rule.WORKLOAD, f"the oracle missed {name}")


def check_disk(trial: Trial, old: Node, file: str) -> None:
    """The node must be cut off, because replication would write to its disk too."""
    with trial.collect(), unchanged_disk(old):
        status, output = old.execute(f"dd if=/dev/urandom of={file} bs=4k count=1 conv=notrunc,fsync", timeout=30)
        trial.testbed.log.info(f"write on {old.name}: {output.splitlines()[:1]}")
        if status == 0:
            raise Violation(Rule.KERNEL_STATE, f"{old.name} acknowledged a write")
        old.execute("sync", timeout=30)

    overwrite = "dd of=/dev/vdb bs=4k count=1 oflag=direct"
    old.succeed("dd if=/dev/vdb of=/run/block bs=4k count=1 iflag=direct")
    with negative_control(trial, "a write that bypasses the volume"), unchanged_disk(old):
        old.succeed(f"{overwrite} if=/dev/urandom")
    old.succeed(f"{overwrite} if=/run/block")


def check_wire(trial: Trial, old: Node, provoke: Callable[[Node], object]) -> None:
    provoke(old)
    with trial.collect():
        trial.history.check_silent(trial.started)

    since = time.monotonic()
    old.succeed("systemctl stop nftables")
    provoke(old)
    old.succeed("systemctl start nftables")
    with negative_control(trial, "the traffic of a node without the guide's firewall rule"):
        trial.history.check_silent(since)
    trial.silent_since = time.monotonic()


def outlive_lease(trial: Trial, provoke: Callable[[Node], object], file: str = "") -> None:
    """Delays the stop commands after a partition. `provoke` gives the old primary a reason to send, and `file` is on its volume."""
    old = trial.primary()
    new = trial.other(old)
    old.succeed(f"mkdir -p {DROP_IN}; touch /run/hold")
    old.copy_text(f"{DROP_IN}/hold.conf", HOLD)
    old.succeed("systemctl daemon-reload")

    since = time.monotonic()
    old.block()
    trial.wait(lambda: trial.history.activity[new.name][-1].value, Rule.TAKEOVER, f"{new.name} to start")
    if file:
        check_disk(trial, old, file)
    old.unblock()
    trial.wait_serving(new, since)
    check_wire(trial, old, provoke)
    old.succeed(f"rm -r /run/hold {DROP_IN}; systemctl daemon-reload")
