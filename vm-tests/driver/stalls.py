"""Simulates a host that stalls, to find scenarios that depend on timing. Set STALL=0.5 to enable it."""

from __future__ import annotations

import threading
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress

from nspawn import Nspawn

INTERVAL_SECONDS = 3.7


@contextmanager
def injected(machines: Collection[Nspawn], seconds: float) -> Iterator[None]:
    """Periodically freezes all containers for `seconds`. Their clocks keep running."""
    done = threading.Event()

    def set_frozen(frozen: bool) -> None:
        for machine in machines:
            # Use the inner cgroup, because scenarios freeze the outer one. A machine that is off has neither.
            with suppress(OSError):
                (machine.cgroup / "payload/cgroup.freeze").write_text(str(int(frozen)))

    def run() -> None:
        while seconds and not done.wait(INTERVAL_SECONDS):
            set_frozen(True)
            time.sleep(seconds)
            set_frozen(False)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
