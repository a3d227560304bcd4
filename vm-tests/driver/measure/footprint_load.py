"""The load generator of bench-footprint. It runs on the primary, starts and stops the monitor, and prints its samples as JSON.

Usage: footprint_load.py STEADY_SECONDS ALTERNATING_SECONDS
"""

from __future__ import annotations

import gc
import json
import socket
import statistics
import struct
import subprocess
import sys
import time
from pathlib import Path

UNIT = "hotspare-footprint.service"
CGROUP = Path("/sys/fs/cgroup/system.slice") / UNIT
ROUND_REQUEST = Path("/var/lib/hotspare-footprint/request")
TIMEOUT_SECONDS = 30
WARM_UP_SECONDS = 0.1
SLICE_SECONDS = 0.2
BATCHES_MIN = 5


def request(method: str, path: str, body: str = "") -> bytes:
    length = f"Content-Length: {len(body)}\r\n" if body else ""
    return f"{method} {path} HTTP/1.1\r\nHost: localhost\r\n{length}\r\n{body}".encode()


class Batch:
    """Pipelined requests. One system call sends them and one receives the responses, so nearly all of the time is the server's."""

    def __init__(self, connection: socket.socket, requests: list[bytes]) -> None:
        self.connection = connection
        self.count = len(requests) + 1
        self.requests = b"".join([*requests, request("GET", "/end")])
        connection.sendall(self.requests)
        responses = b""
        while not responses.endswith(b"\r\n\r\nend"):
            received = connection.recv(1 << 16)
            if not received:
                raise RuntimeError(f"nginx closed the connection after {responses!r}")
            responses += received
        self.check(responses)
        self.size = len(responses)  # all headers have a fixed width

    def check(self, responses: bytes) -> None:
        if responses.count(b"HTTP/1.1 20") != self.count or not responses.endswith(b"\r\n\r\nend"):
            raise RuntimeError(f"unexpected responses: {responses!r}")

    def run(self) -> float:
        """Returns the duration in seconds."""
        started = time.perf_counter()
        self.connection.sendall(self.requests)
        responses = self.connection.recv(self.size, socket.MSG_WAITALL)
        duration = time.perf_counter() - started
        self.check(responses)
        return duration


class Load:
    def __init__(self) -> None:
        connection = socket.create_connection(("127.0.0.1", 8080))
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # Python's own timeout would make the socket non-blocking, which defeats MSG_WAITALL.
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", TIMEOUT_SECONDS, 0))
        Batch(connection, [request("PUT", "/kept", "data for the monitor to report")])
        requests = []
        for path in (f"/{number}" for number in range(8)):
            requests += [request("PUT", path, "x" * 100), request("GET", path), request("DELETE", path)]
        self.files = Batch(connection, requests)
        self.reference = Batch(connection, [request("GET", "/reference")] * 48)

    def run(self, seconds: float) -> dict[str, float]:
        """Runs one slice. Returns the median duration of the file requests, in seconds and relative to the adjacent reference requests."""
        samples: list[tuple[float, float]] = []
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline or len(samples) < BATCHES_MIN:
            samples.append((self.files.run(), self.reference.run()))
        return {
            "seconds": round(statistics.median(files for files, _ in samples), 7),
            "relative": round(statistics.median(files / reference for files, reference in samples), 5),
        }

    def run_two_slices(self) -> list[dict[str, float]]:
        self.run(WARM_UP_SECONDS)
        return [self.run(SLICE_SECONDS), self.run(SLICE_SECONDS)]


def start_monitor() -> None:
    """Returns when the monitor has finished its first round and watches a file system."""
    ROUND_REQUEST.parent.mkdir(mode=0o700, exist_ok=True)
    ROUND_REQUEST.touch()
    subprocess.run(["systemctl", "start", UNIT], check=True)
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while ROUND_REQUEST.exists():
        if time.monotonic() > deadline:
            raise RuntimeError("the monitor does not finish its first round")
        time.sleep(0.02)
    pid = (CGROUP / "cgroup.procs").read_text().split()[0]
    subprocess.run(["grep", "-qrs", "^fanotify sdev", f"/proc/{pid}/fdinfo"], check=True)


def stop_monitor() -> None:
    subprocess.run(["systemctl", "stop", UNIT], check=True)


def monitor_cpu_seconds() -> float:
    return int((CGROUP / "cpu.stat").read_text().split()[1]) / 1e6


def idle_seconds() -> float:
    return float(Path("/proc/uptime").read_text().split()[1])


def main() -> None:
    steady_seconds, alternating_seconds = map(float, sys.argv[1:])
    gc.disable()
    load = Load()
    start_monitor()
    before = monitor_cpu_seconds()
    idle_before = idle_seconds()
    steady = load.run(steady_seconds)
    steady["idle"] = (idle_seconds() - idle_before) / steady_seconds
    cpu_seconds = monitor_cpu_seconds() - before
    stop_monitor()

    pairs = []
    deadline = time.monotonic() + alternating_seconds
    while time.monotonic() < deadline:
        start_monitor()
        on = load.run_two_slices()
        stop_monitor()
        pairs.append({"on": on, "off": load.run_two_slices()})
    print(json.dumps({"cpu_seconds": cpu_seconds, "steady": steady, "pairs": pairs}))


if __name__ == "__main__":
    main()
