"""Finds the longest stall of a primary that neither moves nor restarts its service."""

from __future__ import annotations

import time
from collections.abc import Callable

from nspawn import Nspawn

# The stalls begin at this many points of the cycle of renewals or adverts.
PHASES = 12


def is_harmless(settled: Callable[[], tuple[Nspawn, Nspawn]], stall: float, period: float) -> bool:
    primary, standby = settled()
    takeovers = "journalctl -b -o cat | grep -cE 'holds the lease|Entering MASTER' || true"

    def state() -> tuple[str, str]:
        return primary.succeed("systemctl show -P MainPID nginx"), standby.succeed(takeovers)

    before = state()
    resumed = time.monotonic()
    for phase in range(PHASES):
        # keepalived's cycle restarts when it resumes, and hotspare's continues. Either way, these cover all of it.
        time.sleep((resumed + period * phase / PHASES - time.monotonic()) % period)
        primary.freeze()
        time.sleep(stall)
        primary.thaw()
        if primary.execute("pgrep -x keepalived")[0] == 0:
            resumed = time.monotonic()
        time.sleep(period * 2)
        if state() != before:
            return False
    return True


def longest(settled: Callable[[], tuple[Nspawn, Nspawn]], outage: float, period: float) -> float:
    """Descends from the median `outage` in steps of a fortieth. All times are in seconds."""
    stalls = (outage * step / 40 for step in range(38, 0, -1))
    return next((stall for stall in stalls if is_harmless(settled, stall, period)), 0)
