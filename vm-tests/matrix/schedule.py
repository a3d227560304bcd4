"""Decides which workloads run side by side, to limit the load on the host."""

from __future__ import annotations

import os
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from typing import TypeVar

from .workload import Workload

T = TypeVar("T")

SHARES_PER_PROCESSOR = 6


def shares(workload: Workload) -> int:
    """Estimates the processor time that a workload needs. Two processors fit two with virtual machines, or one slow starter."""
    return 9 if workload.slow_start else 5 if workload.kernels else 1


def run_all(jobs: dict[str, Workload], labs: int, run: Callable[[str], T]) -> dict[str, T]:
    """Starts the first job that fits whenever one has ended. Containers come last, and fill the remaining labs."""
    capacity = SHARES_PER_PROCESSOR * len(os.sched_getaffinity(0))
    waiting = sorted(jobs, key=lambda job: (not jobs[job].kernels, jobs[job].slow_start, -len(jobs[job].kernels)))
    started: dict[str, Future[T]] = {}
    with ThreadPoolExecutor(labs) as pool:
        while waiting:
            running = {job: future for job, future in started.items() if not future.done()}
            free = capacity - sum(shares(jobs[job]) for job in running)
            job = next((job for job in waiting if not running or shares(jobs[job]) <= free), None)
            if job and len(running) < labs:
                waiting.remove(job)
                started[job] = pool.submit(run, job)
            else:
                wait(running.values(), return_when=FIRST_COMPLETED)
    return {job: started[job].result() for job in jobs}
