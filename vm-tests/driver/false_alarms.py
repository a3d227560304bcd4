"""Checks that a healthy cluster reports nothing. The runner does so after each scenario with `# lab-healthy: yes`."""

from __future__ import annotations

import json
from collections.abc import Collection

from machine import until
from nspawn import Nspawn

# These describe the test host, which may be busy and has no time service.
HOST_SUBJECTS = ("processors", "memory", "disks", "clock")
HOST_CAUSES = ("near-miss", "link-quality", "slow-disk")
# The installed monitor needs longer to confirm a finding than most scenarios run.
SAMPLE = """export RUNTIME_DIRECTORY=$(mktemp -dp /run); hotspare-health --every 20ms >/dev/null 2>&1 &
for _ in 1 2 3 4; do until mv $RUNTIME_DIRECTORY/{found,seen} 2>/dev/null; do sleep 0.02; done; done
kill $!; cat $RUNTIME_DIRECTORY/seen"""
# Likewise, the footprint monitor needs a round on the primary and two on a standby.
COMPARE = """! systemctl -q is-active hotspare-footprint || {
cd /var/lib/hotspare-footprint; touch request; while [ -e request ]; do sleep 0.2; done; }"""


def status_alarms(cluster: dict) -> list[str]:
    found: list[str] = []
    for finding in (it for answer in cluster["answers"] for it in answer["findings"]):
        is_about_host = finding["reported"] in HOST_CAUSES or any(f"{it}: " in finding["text"] for it in HOST_SUBJECTS)
        found += [] if is_about_host else ["; ".join([finding["text"], *finding["reasons"], *finding["actions"][:1]])]
    return found


def alarms(node: Nspawn) -> list[str]:
    found = [f"{it['what']}: {it['text']}" for it in json.loads(node.succeed(SAMPLE)) if it["what"] not in HOST_SUBJECTS]
    status = json.loads(node.execute("hotspare status --json 2>/dev/null")[1])
    for cluster in status if isinstance(status, list) else [status]:
        found += status_alarms(cluster)
    return [f"{node.name}: {text}" for text in found]


def assert_none(nodes: Collection[Nspawn]) -> None:
    """Allows for the time in which the findings about the scenario's own faults clear."""
    for node in [*nodes] * 3:
        node.succeed(COMPARE)
    if not until(lambda: not any(map(alarms, nodes)) or None, 45, 2):
        raise AssertionError(f"false alarms: {[text for node in nodes for text in alarms(node)]}")
