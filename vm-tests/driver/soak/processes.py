"""Finds the groups' running processes from the host, without asking hotspare or systemd."""

from __future__ import annotations

import contextlib
import re
import signal
from pathlib import Path

from nspawn import Nspawn

# Only a writable PostgreSQL has a WAL writer. The group web is only an address, and its nginx runs on both nodes.
TITLES = {"default": b"postgres: 17/main: walwriter", "store": b"ledger: "}


def _runs_on(process: Path, node: Nspawn) -> bool:
    """A process that is frozen, or has been killed while it waits for a disk, runs no code."""
    _, is_inside, cgroup = (process / "cgroup").read_text().strip().rpartition(f"/{node.cgroup.name}/")
    if not is_inside or "frozen 1" in (node.cgroup / cgroup / "cgroup.events").read_text():
        return False
    pending = re.findall(r"(?:Sig|Shd)Pnd:\s*(\w+)", (process / "status").read_text())
    return not any(int(mask, 16) & 1 << (signal.SIGKILL - 1) for mask in pending)


def running(nodes: list[Nspawn]) -> dict[str, set[Nspawn]]:
    found: dict[str, set[Nspawn]] = {group: set() for group in TITLES}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # it has exited
            command = (process / "cmdline").read_bytes()
            for group, title in TITLES.items():
                if command.startswith(title):
                    found[group] |= {node for node in nodes if _runs_on(process, node)}
    return found
