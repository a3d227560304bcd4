"""When this machine itself stood still: no processor ran even the most urgent program. A virtual machine does not see why; whoever
measures in milliseconds has to know that it happened.
"""

from __future__ import annotations

import os
import subprocess
import sys
import time

# A program of the highest kind that sleeps for a millisecond is late by more only if its processor did not run.
LATE = 0.01


def look(processor: int) -> None:
    """Prints when `processor` stood still, from and to, in seconds of CLOCK_MONOTONIC."""
    os.sched_setaffinity(0, {processor})
    os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(50))
    last = time.monotonic()
    while os.getppid() != 1:
        time.sleep(0.001)
        now = time.monotonic()
        if now - last > LATE:
            print(last, now, flush=True)
            now = time.monotonic()
        last = now


class Halts:
    """Watches all processors from here on, until it is closed."""

    def __init__(self) -> None:
        start = lambda processor: subprocess.Popen([sys.executable, __file__, str(processor)], stdout=subprocess.PIPE)
        self.lookers = [start(processor) for processor in sorted(os.sched_getaffinity(0))]
        self.seen: list[list[tuple[float, float]]] = [[] for _ in self.lookers]
        for looker in self.lookers:
            os.set_blocking(looker.stdout.fileno(), False)

    def longest(self, since: float) -> float:
        """Milliseconds for which all processors stood still at once, at most, after `since` (time.monotonic)."""
        for seen, looker in zip(self.seen, self.lookers):
            try:
                said = os.read(looker.stdout.fileno(), 1 << 16)
            except BlockingIOError:  # nothing since the last time
                continue
            seen += [tuple(map(float, line.split())) for line in said.decode().splitlines()]
        common = [(since, time.monotonic())]
        for seen in self.seen:
            common = [(max(a, c), min(b, d)) for a, b in common for c, d in seen if max(a, c) < min(b, d)]
        return 1000 * max((end - begin for begin, end in common), default=0)

    def close(self) -> None:
        for looker in self.lookers:
            looker.kill()
            looker.wait()


if __name__ == "__main__":
    look(int(sys.argv[1]))
