"""Gives each case of a scenario a group of its own, so that the cases share their waiting time."""

from __future__ import annotations

import json
import time
from collections.abc import Iterable
from dataclasses import dataclass, field

from nspawn import Nspawn


def add_group(nodes: Iterable[Nspawn], name: str, units: dict[str, str], settings: str = "") -> None:
    """Before the boot, adds a group that lists the first of `units`, which maps unit types to unit files."""
    listed = f"{name}.{next(iter(units))}"
    for node in nodes:
        for kind, text in units.items():
            (node.root / f"etc/systemd/system/{name}.{kind}").write_text(text + "\n")
        with (node.root / "etc/hotspare/cluster.kdl").open("a") as file:
            file.write(f'group "{name}" {{ candidates "alpha" "beta"; outage-budget "8s"; boot-grace "60s"; unit "{listed}"; {settings} }}\n')


@dataclass
class History:
    """The verdicts of a group until its first move, by the seconds since the observation began."""

    verdicts: dict[float, str] = field(default_factory=dict)
    reasons: set[str] = field(default_factory=set)
    moved: float = float("inf")

    def first(self, verdict: str) -> float:
        return min((at for at, word in self.verdicts.items() if word == verdict), default=float("inf"))


def observe(node: Nspawn, seconds: float) -> dict[str, History]:
    """Samples the status of all groups. A group has moved once another node than `node` holds its lease."""
    began = time.monotonic()
    histories: dict[str, History] = {}
    while time.monotonic() - began < seconds:
        status = json.loads(node.execute("hotspare status --json")[1])
        at = time.monotonic() - began
        groups = {group["name"]: group for group in status["groups"]}
        for answer in status["answers"]:
            group = groups[answer["group"]]
            history = histories.setdefault(group["name"], History())
            if group["holder"] not in (node.name, None):
                history.moved = min(history.moved, at)
            if at < history.moved:
                history.verdicts[at] = answer["word"]
                history.reasons.update(reason["text"] for line in group["candidates"] for reason in line.get("reasons") or [])
        time.sleep(0.5)
    return histories
