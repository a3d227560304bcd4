"""The oracle's rules, as functions of a recorded history. All times are the host's monotonic clock, in seconds."""

from __future__ import annotations

import enum
import math
import re
from dataclasses import dataclass, field, replace
from itertools import pairwise, permutations
from typing import Generic, TypeVar

DETECTION_TIME = 8.0
"""How long status may still report OK after the client has started to fail."""
OUTAGE_TOLERANCE = 1.0
THAW_TIME = 1.0
"""How long a machine that was frozen has to kill its service. It can kill nothing while it is frozen."""

T = TypeVar("T")


class Rule(enum.Enum):
    EXCLUSIVE = "active on two nodes"
    KERNEL_STATE = "kernel state acted"
    DURABLE = "acknowledged write lost"
    TRUTHFUL = "false OK"
    TAKEOVER = "takeover failed"
    OUTAGE = "outage misreported"
    RECOVERY = "did not recover"
    STABLE = "needless failover"
    WORKLOAD = "workload check failed"


class Violation(Exception):
    def __init__(self, rule: Rule, evidence: str) -> None:
        super().__init__(f"{rule.value}: {evidence}")
        self.rule = rule


@dataclass(frozen=True)
class Sample(Generic[T]):
    """Something that was true at an unknown instant between `start` and `end`."""

    start: float
    end: float
    value: T


Activity = Sample[frozenset[str]]
"""The service's processes and addresses on a node."""


@dataclass(frozen=True)
class Reply:
    number: int
    ok: bool
    output: str


@dataclass(frozen=True)
class Status:
    ok: bool
    ready: tuple[str, ...] = ()
    reasons: tuple[str, ...] = ()  # only for the logs


@dataclass(frozen=True)
class Outage:
    """Bounds on an outage: from the first to the last failed request, and between the successful requests around them."""

    at_least: float
    at_most: float


@dataclass
class History:
    requests: list[Sample[Reply]] = field(default_factory=list)
    activity: dict[str, list[Activity]] = field(default_factory=dict)
    statuses: dict[str, list[Sample[Status]]] = field(default_factory=dict)
    freezes: list[Sample[str]] = field(default_factory=list)
    packets: dict[str, list[Sample[str]]] = field(default_factory=dict)
    """What each candidate has sent from the service's port."""

    def check_exclusive(self, since: float, kernel_state: str = "") -> None:
        """Fails if one node was seen active between two sightings of the same process or address on another node.

        What `kernel_state` matches may remain on the other node, and is left to `check_silent`."""

        def killable(sample: Activity) -> Activity:
            return replace(sample, value=frozenset(item for item in sample.value if not (kernel_state and re.search(kernel_state, item))))

        activity = {node: list(map(killable, self._running_activity(node, since))) for node in self.activity}
        for node, other in permutations(activity, 2):
            sightings = [sample for sample in activity[other] if sample.value]
            first_seen: dict[str, float] = {}
            for sample in activity[node]:
                first_seen = {item: first_seen.get(item, sample.end) for item in sample.value}
                active_since = min(first_seen.values(), default=math.inf)
                for rival in sightings:
                    if active_since <= rival.start and rival.end <= sample.start:
                        evidence = f"{node} had {sorted(sample.value)} while {other} had {sorted(rival.value)}"
                        raise Violation(Rule.EXCLUSIVE, f"after {rival.start - since:.1f} s, {evidence}")

    def check_silent(self, since: float) -> None:
        """Fails if a node sent the service's traffic although another node had started the service more recently."""
        starts = [
            Sample(before.start, after.end, node)
            for node, samples in self.activity.items()
            for before, after in pairwise([Sample(0, 0, frozenset[str]()), *samples])
            if after.value and not before.value
        ]
        for node, packets in self.packets.items():
            for packet in (it for it in packets if it.end >= since and not self._is_frozen(node, it)):
                own = max((it.end for it in starts if it.value == node and it.start <= packet.end), default=-math.inf)
                if rival := next((it for it in starts if it.value != node and own < it.end <= packet.start), None):
                    raise Violation(Rule.KERNEL_STATE, f"{node} sent {packet.value} {packet.start - rival.end:.1f} s after {rival.value} had started")

    def _is_frozen(self, node: str, sample: Sample[T]) -> bool:
        return any(it.value == node and it.start <= sample.end and sample.start <= it.end + THAW_TIME for it in self.freezes)

    def _running_activity(self, node: str, since: float) -> list[Activity]:
        return [Sample(it.start, it.end, frozenset()) if self._is_frozen(node, it) else it for it in self.activity[node] if it.end >= since]

    def check_durable(self, stored: set[int], read_at: float) -> None:
        acknowledged = {it.value.number for it in self.requests if it.value.ok and it.end < read_at}
        if lost := sorted(acknowledged - stored):
            raise Violation(Rule.DURABLE, f"{len(lost)} of {len(acknowledged)} are missing, starting with {lost[:10]}")

    def check_truthful(self, since: float, client_delay: float, detection_time: float = DETECTION_TIME) -> None:
        """Fails if a node reported OK when every request had failed for longer than the detection time."""
        failing_since = math.inf
        for request in (it for it in self.requests if it.end >= since):
            failing_since = math.inf if request.value.ok else min(failing_since, request.end)
            for node, samples in self.statuses.items():
                for status in samples:
                    if status.value.ok and failing_since + detection_time < status.start and status.end < request.start - client_delay:
                        raise Violation(Rule.TRUTHFUL, f"{node} reported OK when the client had failed for {status.start - failing_since:.1f} s")

    def longest_outage(self, since: float) -> Outage:
        successes = [index for index, request in enumerate(self.requests) if request.value.ok]
        outages = []
        for before, after in pairwise(successes):
            if self.requests[after].end >= since:
                failed = self.requests[before + 1 : after]
                at_least = failed[-1].start - failed[0].start if failed else 0
                outages.append(Outage(at_least, self.requests[after].end - self.requests[before].start))
        return max(outages, key=lambda outage: outage.at_most)


def check_outage(source: str, reported_ms: int | None, observed: Outage, client_delay: float, probe_interval: float) -> None:
    low, high = observed.at_least - client_delay - OUTAGE_TOLERANCE, observed.at_most + probe_interval + OUTAGE_TOLERANCE
    if reported_ms is None or not low <= reported_ms / 1000 <= high:
        reported = "no outage" if reported_ms is None else f"{reported_ms / 1000:.1f} s"
        raise Violation(Rule.OUTAGE, f"{source} reported {reported}; the client saw {observed.at_least:.1f} to {observed.at_most:.1f} s")
