"""Checks that a healthy cluster reports nothing. The runner does so after each scenario without `# lab-unhealthy: REASON`."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping

from machine import Log, until
from nspawn import Nspawn

# These describe the test host, which may be busy or short of space, and has no time service. nspawn mounts the last one from it.
HOST_SUBJECTS = ("processors", "memory", "disks", "clock", "/run/host/os-release")
HOST_CAUSES = ("near-miss", "link-quality", "slow-disk")
# This notice follows a scenario's own fault, and lasts until an operator has seen to it.
KEPT_WRITES = "that a failover may have lost are kept in"
# The installed monitor needs longer to confirm a finding than most scenarios run.
SAMPLE = """type hotspare-health >/dev/null 2>&1 || { echo []; exit; }  # its package is optional
export RUNTIME_DIRECTORY=$(mktemp -dp /run); hotspare-health --every 20ms >/dev/null 2>&1 &
for _ in 1 2 3 4; do until mv $RUNTIME_DIRECTORY/{found,seen} 2>/dev/null; do sleep 0.02; done; done
kill $!; cat $RUNTIME_DIRECTORY/seen"""
# Likewise, the footprint monitor needs a round on the primary and two on a standby.
COMPARE = """! systemctl -q is-active hotspare-footprint || {
cd /var/lib/hotspare-footprint; touch request; while [ -e request ]; do sleep 0.2; done; }"""
CONFIGURATIONS = "cat /etc/hotspare/cluster.kdl /etc/hotspare/clusters.d/*.kdl 2>/dev/null || true"
NODE = re.compile(r'^\s*node "?([\w.-]+)', re.MULTILINE)
TIMEOUT = 60
# A node on which a unit has failed backs off for a minute.
CLEAR_TIME = 75


def status_alarms(cluster: dict) -> list[str]:
    found: list[str] = []
    for finding in (it for answer in cluster["answers"] for it in answer["findings"]):
        is_about_host = finding["reported"] in HOST_CAUSES or any(f"{it}: " in finding["text"] for it in HOST_SUBJECTS)
        found += [] if is_about_host or KEPT_WRITES in finding["text"] else ["; ".join([finding["text"], *finding["reasons"], *finding["actions"][:1]])]
    return found


def alarms(node: Nspawn) -> list[str]:
    found = [f"{it['what']}: {it['text']}" for it in json.loads(node.succeed(SAMPLE, timeout=TIMEOUT)) if it["what"] not in HOST_SUBJECTS]
    output = node.execute("hotspare status --json 2>/dev/null", timeout=TIMEOUT)[1]
    if not output:
        return [f"{node.name}: `hotspare status` gives no answer"]
    status = json.loads(output)
    for cluster in status if isinstance(status, list) else [status]:
        found += status_alarms(cluster)
    return [f"{node.name}: {text}" for text in found]


def assert_none(nodes: Collection[Nspawn]) -> None:
    """Allows for the time in which the findings about the scenario's own faults clear."""
    for node in [*nodes] * 3:
        node.succeed(COMPARE, timeout=TIMEOUT)
    found: list[str] = []

    def is_quiet() -> bool | None:
        found[:] = [text for node in nodes for text in alarms(node)]
        return not found or None

    if not until(is_quiet, CLEAR_TIME, 1):
        raise AssertionError("\n  ".join(["false alarms:", *found]))


def check_cluster(machines: Mapping[str, Nspawn], log: Log) -> None:
    """Checks every configured node, unless the scenario has left one of them off, frozen or disconnected."""
    faults = {name: machine.fault() for name, machine in machines.items()}
    members = {name: NODE.findall(machines[name].succeed(CONFIGURATIONS, timeout=TIMEOUT)) for name, fault in faults.items() if not fault}
    missing = sorted({f"{name} is {faults[name]}" for names in members.values() for name in names if faults.get(name)})
    nodes = [machines[name] for name, names in members.items() if names]
    if missing or not nodes:
        log.info(f"no check for false alarms: {', '.join(missing) or 'no configured node runs'}")
        return
    with log.nested("no node reports a false alarm"):
        assert_none(nodes)
