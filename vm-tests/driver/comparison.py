"""Measures hotspare and its peers in turns, and reports the ratios within each round."""

from __future__ import annotations

import os
from collections.abc import Callable
from statistics import median

ROUNDS = int(os.environ.get("SAMPLES") or 5)


def compare(title: str, contenders: dict[str, Callable[[], float]]) -> None:
    """Prints the rate of the first contender as a share of each other's. The order is reversed in every other round."""
    rates: dict[str, list[float]] = {name: [] for name in contenders}
    for turn in range(ROUNDS):
        for name in list(contenders)[:: -1 if turn % 2 else 1]:
            rates[name].append(contenders[name]())
    ours, *peers = contenders
    for peer in peers:
        ratios = [own / other for own, other in zip(rates[ours], rates[peer], strict=True)]
        spread = f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
        print(f"{title}: {ours} {median(rates[ours]):.0f}, {peer} {median(rates[peer]):.0f}, ratio {spread}", flush=True)
