"""Plays events, and has the oracle judge each."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable

from machine import Log, RequestedAssertionFailed

from soak.oracle import Oracle


def play(oracle: Oracle, events: Iterable[Callable[[], None]], log: Log) -> list[str]:
    """Returns the surprises."""
    surprises = []
    for number, event in enumerate(events, 1):
        oracle.begin()
        try:
            event()
            found = oracle.judge()
        except (AssertionError, RequestedAssertionFailed) as error:
            found = [str(error), *oracle.settle()]
        title = f"event {number}, {event.__name__}"
        outages = ", ".join(f"{group} {seconds:.1f} s" for group, seconds in oracle.outages.items())
        log.info(f"{title}: {found or 'fine'} after {time.time() - oracle.began:.0f} s; longest outages: {outages or 'unknown'}")
        surprises += [f"{title}: {text}" for text in found]
        for node in oracle.site.nodes if found else []:
            print(node.succeed(f"journalctl -q -o short-precise -p info -n 400 --since @{oracle.began:.0f}; systemctl reset-failed"), flush=True)
    return surprises
