"""Gives user-mode Linux machines the latency of real links and disks, and measures the result.

The host adds both delays. The guest kernel has no netem, and dm-delay counts in its ticks of 10 ms. A relay replaces netem on the
host too, because not every host kernel has it.
"""

from __future__ import annotations

import fcntl
import os
import re
import select
import struct
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median

import fio
from machine import Machine
from nspawn import NETWORKS, sh
from uml import Uml
from virtual import MAC

SLOW_FLUSH = Path(__file__).resolve().parents[2] / "tools/slow_flush.c"
# From linux/if_tun.h. With these offloads, large TCP segments pass through the relay in one piece.
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
TAP_WITH_VNET_HEADER, CHECKSUM_AND_TSO = 0x5002, 0x7
RELAY_MILLISECONDS = 0.05  # what a relay without a delay adds to a round trip


def slow_down_flushes(node: Uml, milliseconds: float, limits: tuple[int, int] | None = None) -> None:
    """Delays every flush from the next boot on. As on a SATA disk, other requests wait meanwhile, and FUA costs a flush.

    `limits` are the bytes and the operations per second.
    """
    byte_ns, operation_ns = (1e9 / limit for limit in limits) if limits else (0, 0)
    times = {"FLUSH_NS": round(milliseconds * 1e6), "BYTE_NS": byte_ns, "OPERATION_NS": round(operation_ns)}
    library = node.folder / "slow_flush.so"
    sh("cc", "-shared", "-fPIC", *(f"-D{name}={value}" for name, value in times.items()), "-o", str(library), str(SLOW_FLUSH))
    node.environment.append(f"LD_PRELOAD={library}")


def flush_time(node: Machine, disk: str) -> float:
    """Returns the median milliseconds of a flush. It overwrites the first block of `disk` with zeros."""
    options = "--rw=write --bs=4k --size=4k --zero_buffers --fsync=1"
    output = node.succeed(fio.command(f"--filename={disk} --direct=1", options, 1))
    return float(fio.told(output)["sync"]["lat_ns"]["percentile"]["50.000000"]) / 1e6


def round_trip(node: Machine, address: str) -> float:
    """Returns the median milliseconds of a ping, at about the rate of synchronous writes."""
    output = node.succeed(f"ping -n -c 200 -i 0.002 {address}")
    return median(float(value) for value in re.findall(r"time=([\d.]+)", output))


class Relay(threading.Thread):
    """Writes each frame back to the tap device that it came from, `delay` seconds later and in order."""

    def __init__(self, taps: list[int]) -> None:
        super().__init__(daemon=True)
        self.taps = taps
        self.delay = 0.0
        self.stopping = False

    def run(self) -> None:
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))  # precise timers, and a busy guest does not delay the link
        queue: deque[tuple[float, int, bytes]] = deque()
        while not self.stopping:
            timeout = max(0, queue[0][0] - time.monotonic()) if queue else 0.1
            for tap in select.select(self.taps, [], [], timeout)[0]:
                queue.append((time.monotonic() + self.delay, tap, os.read(tap, 1 << 17)))
            while queue and queue[0][0] <= time.monotonic():
                _, tap, frame = queue.popleft()
                os.write(tap, frame)

    def calibrate(self, node: Machine, address: str, milliseconds: float) -> None:
        """Sets the delay so that the whole round trip takes `milliseconds`, including the lab's own latency."""
        for _ in range(4):
            self.delay = max(0, self.delay + (milliseconds - round_trip(node, address)) / 1000)


@contextmanager
def relayed(node: Uml) -> Iterator[Relay]:
    """Passes everything that a running machine sends through a relay, on all networks."""
    relay = Relay([os.open("/dev/net/tun", os.O_RDWR) for _ in NETWORKS])
    for network, tap in zip(NETWORKS, relay.taps, strict=True):
        name = f"relay{network}"
        fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", name.encode(), TAP_WITH_VNET_HEADER))
        fcntl.ioctl(tap, TUNSETOFFLOAD, CHECKSUM_AND_TSO)
        sh("ip", "link", "set", name, "master", f"br{network}")
        # The bridge only receives on this port, and still sends to the machine directly.
        sh("bridge", "link", "set", "dev", name, "learning", "off", "flood", "off", "mcast_flood", "off", "bcast_flood", "off")
        sh("ip", "link", "set", name, "up")
    relay.start()
    ports = {network: f"v{network}-{node.name}" for network in NETWORKS}
    try:
        for network, port in ports.items():
            sh("bridge", "fdb", "replace", MAC.format(vlan=network, number=node.number), "dev", port, "master", "static")
            sh("tc", "qdisc", "add", "dev", port, "ingress")
            sh("tc", "filter", "add", "dev", port, "ingress", *f"u32 match u32 0 0 action mirred egress redirect dev relay{network}".split())
        yield relay
    finally:
        for port in ports.values():
            sh("tc", "qdisc", "del", "dev", port, "ingress", check=False)
        relay.stopping = True
        relay.join()
        for tap in relay.taps:
            os.close(tap)


@contextmanager
def slow_links(near: Machine, far: Uml, address: str, milliseconds: float) -> Iterator[None]:
    """Extends the round trip between two machines to `milliseconds`, unless the relay alone would already overshoot that."""
    direct = round_trip(near, address)
    print(f"round trip without a delay: {direct:.3f} ms", flush=True)
    if direct + RELAY_MILLISECONDS / 2 >= milliseconds:
        yield
        return
    with relayed(far) as relay:
        relay.calibrate(near, address, milliseconds)
        yield
