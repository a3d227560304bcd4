"""Crash loops, and the seconds within which hotspare must handle a service that keeps crashing or hangs."""

from __future__ import annotations

import secrets
import shlex

from machine import Machine

CRASH_LOOP_FAILOVER_TIME = 30
HANG_DETECTION_TIME = 15
HANG_RECOVERY_TIME = 45


def start_crash_loop(node: Machine, crash: str) -> None:
    """Runs the command `crash` every 3 s, which is too seldom to reach systemd's default start limit."""
    script = shlex.quote(f"while :; do {crash}\nsleep 3; done")
    node.succeed(f"systemd-run --quiet --collect --expand-environment=no --unit=crash-loop-{secrets.token_hex(4)} bash -c {script}")


def stop_crash_loops(node: Machine) -> None:
    node.succeed("systemctl stop 'crash-loop-*'")
