"""Times the steps of a switchover and of a failover of PostgreSQL on a volume, from the journals of both nodes."""

from __future__ import annotations

import json
import re
import time
from dataclasses import dataclass
from statistics import median

from cluster import REPO, Cluster
from comparison import ROUNDS
from database import Database, leads, wait_equal
from nspawn import Nspawn

MESSAGE_IDS = dict(re.findall(r'const (\w+): &str = "(\w+)"', (REPO / "crates/daemon/src/message_id.rs").read_text())) | {
    "STARTING": "7d4958e842da4a758f6c1cdc7b36dcc5",
    "STARTED": "39f53479d3a045ac8e11786248231fbf",
    "STOPPING": "de5b426a63be47a7b6ac3eaac82e2f6f",
    "STOPPED": "9d1aaa27d60140bd96365438aad20286",
}
DATABASE, MOUNT, VOLUME = "db.service", "srv-data.mount", "hotspare-volume@data.service"


@dataclass(frozen=True)
class Step:
    """A step begins where the previous one ends, and ends with a journal message."""

    title: str
    message: str
    unit: str | None = None  # the subject of one of systemd's messages
    is_hotspare: bool = True


STOP = [
    Step("request, flush the running volume", "SWITCHOVER_STARTED"),
    Step("remove the addresses", "STOPPING", DATABASE),
    Step("PostgreSQL stops", "STOPPED", DATABASE, is_hotspare=False),
    Step("unmount", "STOPPED", MOUNT),
    Step("flush, demote, remove the device", "STOPPED", VOLUME),
]
HAND_OVER = Step("verify the stop, hand the lease over", "ACQUIRED")
EXPIRE = Step("the lease expires", "ACQUIRED", is_hotspare=False)
STORAGE = [
    Step("open the gate", "GATE_OPEN"),
    Step("start the device server, promote", "VOLUME_PROMOTED"),
    Step("reconcile or drop the other replica", "VOLUME_SERVING"),
    Step("create the device", "STARTED", VOLUME),
    Step("fsck, with journal replay", "STARTED", "hotspare-fsck@srv-data.service"),
    Step("mount", "STARTED", MOUNT),
]
START = [
    *STORAGE,
    Step("verify the mount, tmpfiles.d", "STARTING", DATABASE),
    Step("PostgreSQL starts and recovers", "STARTED", DATABASE, is_hotspare=False),
    Step("add the addresses", "ROLE_UP"),
]

Durations = dict[Step, float]


def remove_web_server(*nodes: Nspawn) -> None:
    """Takes the lab's nginx out of the group before the first boot, so that it does not count towards hotspare's share."""
    for node in nodes:
        config = node.root / "etc/hotspare/cluster.kdl"
        config.write_text(config.read_text().replace('    unit "nginx.service"\n', ""))
        Cluster.without_nginx(node)


def _clock_offset(container: Nspawn, node: Nspawn) -> float:
    """Returns how far the clock of `node` is ahead of the host's. That of a virtual machine loses time during its boot.

    Both kernels stamp an echo request and its reply. ping prints the first stamp, and then the differences in ms.
    """
    output = container.succeed(f"ping -n -c 5 -i 0.01 -T tsonly 192.0.2.{node.number}")
    trips = [(int(there), int(back)) for there, back in re.findall(r"absolute\s+(-?\d+)\s+-?\d+\s+(-?\d+)", output)]
    there, back = min(trips, key=sum)
    return (there - back) / 2000


def _end_times(node: Nspawn, steps: list[Step], since: float, offset: float) -> dict[Step, float]:
    """Returns when `node` first logged the message of each step. The result and `since` are on the host's clock."""
    output = node.succeed(f"journalctl -o json --since @{since + offset:.6f} --output-fields MESSAGE_ID,UNIT,HOTSPARE_GROUP,_SOURCE_REALTIME_TIMESTAMP")
    entries = [entry for entry in map(json.loads, output.splitlines()) if entry.get("HOTSPARE_GROUP", "default") == "default"]
    ends = {}
    for step in steps:
        matches = [entry for entry in entries if entry.get("MESSAGE_ID") == MESSAGE_IDS[step.message] and step.unit in (None, entry.get("UNIT"))]
        assert matches, f"{node.name} did not log the end of the step: {step.title}"
        ends[step] = int(matches[0].get("_SOURCE_REALTIME_TIMESTAMP", matches[0]["__REALTIME_TIMESTAMP"])) / 1e6 - offset
    return ends


def _durations(began: float, ends: dict[Step, float]) -> Durations:
    return {step: end - start for (step, end), start in zip(ends.items(), [began, *ends.values()], strict=False)}


def _await_takeover(database: Database, node: Nspawn) -> None:
    """Waits inside the node without starting processes, which would take processor time from the steps."""
    pause = "read -t 0.5 -u 9 || true"
    node.succeed(f"exec 9<> <(:); until test -L /run/systemd/units/invocation:cluster-up.service; do {pause}; done; {pause}", timeout=180)
    leads(node)
    database.nothing_is_lost(node, database.commits_go_on())


def _switch_over(database: Database, old: Nspawn, new: Nspawn) -> Durations:
    old_offset = _clock_offset(database.client, old)
    new_offset = _clock_offset(database.client, new)
    began = float(old.succeed("echo $EPOCHREALTIME; hotspare switchover").split()[0]) - old_offset
    _await_takeover(database, new)

    durations = _durations(began, _end_times(old, STOP, began, old_offset) | _end_times(new, [HAND_OVER, *START], began, new_offset))
    assert durations[HAND_OVER] > 0, f"the hand-over took {durations[HAND_OVER]} s, with clock offsets of {old_offset} and {new_offset} s"
    return durations


def _fail_over(database: Database, old: Nspawn, new: Nspawn) -> Durations:
    offset = _clock_offset(database.client, new)
    began = time.time()
    old.crash()
    _await_takeover(database, new)
    old.start()
    return _durations(began, _end_times(new, [EXPIRE, *START], began, offset))


def own_share(run: Durations) -> float:
    return sum(seconds for step, seconds in run.items() if step.is_hotspare)


def until_mounted(run: Durations) -> float:
    return sum(run[step] for step in STORAGE)


def _print_steps(title: str, runs: list[Durations]) -> None:
    rows = {f"{'*' if step.is_hotspare else ' '} {step.title}": [run[step] for run in runs] for step in runs[0]}
    rows["  total"] = [sum(run.values()) for run in runs]
    rows["  hotspare's share (*)"] = [own_share(run) for run in runs]
    rows["  from the lease to the mount"] = [until_mounted(run) for run in runs]
    print_table(title, rows)


def print_table(title: str, rows: dict[str, list[float]]) -> None:
    print(f"{f'{title}, ms in {ROUNDS} runs':44}{'median':>8}{'min':>8}{'max':>8}")
    for name, values in rows.items():
        print(f"{name:44}" + "".join(f"{statistic(values) * 1000:8.0f}" for statistic in (median, min, max)), flush=True)


def measure(database: Database, primary: Nspawn, standby: Nspawn) -> list[Durations]:
    """Switches over and then cuts the new primary's power, repeatedly and while a client commits. Prints both tables and returns the failovers."""
    switchovers = []
    failovers = []
    for _ in range(ROUNDS):
        wait_equal(primary, standby)
        switchovers.append(_switch_over(database, primary, standby))
        wait_equal(standby, primary)
        failovers.append(_fail_over(database, standby, primary))
    _print_steps("switchover", switchovers)
    _print_steps("power failure", failovers)
    return failovers
