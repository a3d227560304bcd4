"""How long an event may keep a group's clients waiting, in seconds."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterable, Iterator
from itertools import pairwise

BUDGET = int(os.environ.get("BUDGET") or 2)
# The budget excludes the time in which a service stops, or recovers its data and starts.
START = 5
SWITCHOVER = START + START
FAILOVER = BUDGET + START
# The primary notices the loss, and then has the voters record it.
LOST_REPLICA = 2 * BUDGET
# One image is saved and another is written.
RESTORE = 2 * 5 + SWITCHOVER + BUDGET
# The remaining constants are those of the manual.
REGAINED_QUORUM = 10 + FAILOVER
COLD_START = BUDGET + REGAINED_QUORUM
CRASH = 5 + START
FAILED_PROBE = 4 * 2 + SWITCHOVER
FAILED_CHECK = 5 + BUDGET
HANG = 20 + 10 + FAILOVER
BROKEN_STANDBY = 30
REPAIR = 60


class Allowance:
    """What the current event may do to each group. By default, no request fails or waits for longer than the budget."""

    def __init__(self) -> None:
        self.began = time.monotonic()
        self.disturbed: set[str] = set()
        self._limits: dict[str, float] = {}
        self._excused: dict[str, tuple[float, float]] = {}

    def limit(self, group: str) -> float:
        return self._limits.get(group, BUDGET)

    def delay(self, groups: Iterable[str], seconds: float) -> None:
        for group in groups:
            self._limits[group] = max(self.limit(group), seconds)

    def interrupt(self, groups: Iterable[str], seconds: float) -> None:
        """Also lets requests fail, and the groups move."""
        for group in groups:
            self.disturbed.add(group)
            self.delay([group], seconds)

    @contextlib.contextmanager
    def unservable(self, groups: Iterable[str], then: float) -> Iterator[None]:
        """Encloses a fault with which no node could serve. The limit counts from its end."""
        began = time.monotonic()
        try:
            yield
        finally:
            for group in groups:
                self.interrupt([group], then)
                self._excused[group] = (began, time.monotonic())

    def longest_outage(self, group: str, replies: Iterable[float]) -> float:
        """Returns the longest time between two replies, as far as it counts against this event."""
        start, end = self._excused.get(group, (0, 0))
        gaps = [(max(before, self.began), after) for before, after in pairwise(sorted(replies)) if after > self.began]
        return max(after - before - max(0, min(after, end) - max(before, start)) for before, after in gaps)
