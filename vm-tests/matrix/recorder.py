"""Continuously records what the client receives, what runs on each candidate, and what each node's status claims."""

from __future__ import annotations

import itertools
import json
import socket
import struct
import threading
import time
from collections.abc import Callable
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import Any, TextIO, TypeVar

from .oracle import History, Reply, Sample, Status
from .testbed import Node, Testbed
from .workload import CANDIDATES

REQUEST_INTERVAL = 0.25
ACTIVITY_INTERVAL = 0.2
STATUS_INTERVAL = 2.0
ETH_P_ALL = 3
SO_TIMESTAMP = 29
TCP_RESET = 4

T = TypeVar("T")


def service_packet(packet: bytes, ether_type: int, port: int) -> str | None:
    """Describes an IP packet from `port`. A reset is how a closed port answers, so it does not count."""
    if ether_type == 0x0800:
        protocol, source, segment = packet[9], packet[12:16], packet[(packet[0] & 15) * 4 :]
    elif ether_type == 0x86DD:
        protocol, source, segment = packet[6], packet[8:24], packet[40:]
    else:
        return None
    if segment[:2] == port.to_bytes(2, "big") and (protocol == socket.IPPROTO_UDP or (protocol == socket.IPPROTO_TCP and not segment[13] & TCP_RESET)):
        return f"a packet from {ip_address(source)} port {port}"
    return None


def address_packet(packet: bytes, ether_type: int, address: str) -> str | None:
    """Describes an IPv4 packet from `address`."""
    return f"a packet from {address}" if ether_type == 0x0800 and packet[12:16] == ip_address(address).packed else None


class Channel:
    """A connection to a machine's agent that is re-established after each boot."""

    def __init__(self, machine: Node, number: int) -> None:
        self.machine, self.number = machine, number
        self.stream: TextIO | None = None

    def call(self, **request: str) -> Any:
        """Returns the agent's reply, or None if the machine is off."""
        try:
            if not self.stream:
                with self.machine.connect_agent(self.number) as connection:
                    self.stream = connection.makefile("rw")
                self.stream.readline()
            print(json.dumps(request), file=self.stream, flush=True)
            return json.loads(self.stream.readline())
        except (OSError, ValueError):
            self.stream = None
            return None


class Recorder:
    def __init__(self, testbed: Testbed) -> None:
        self.workload = testbed.workload
        self.history = History()
        self.stopped = threading.Event()
        self.sequence = itertools.count(1)
        self.halted: set[str] = set()  # the nodes with frozen or killed processes
        self._poll(partial(self._request, Channel(testbed["client"], 0)), REQUEST_INTERVAL, self.history.requests)
        for name in CANDIDATES:
            self._poll(partial(self._activity, Channel(testbed[name], 0)), ACTIVITY_INTERVAL, self.history.activity.setdefault(name, []))
        for name in self.workload.nodes:
            self._poll(partial(self._status, Channel(testbed[name], 1)), STATUS_INTERVAL, self.history.statuses.setdefault(name, []))
        self.history.packets = {name: [] for name in CANDIDATES}
        threading.Thread(target=self._capture_on_demand, daemon=True).start()

    def _has_remnants(self) -> bool:
        """Whether something may outlive its lease, and is therefore judged by what it sends."""
        return bool(self.workload.kernel_port or self.halted)

    def _capture_on_demand(self) -> None:
        while not self.stopped.wait(ACTIVITY_INTERVAL / 4):
            if self._has_remnants():
                self._capture()

    def _describe(self, node: str, packet: bytes, ether_type: int) -> str | None:
        if self.workload.kernel_port:
            return service_packet(packet, ether_type, self.workload.kernel_port)
        return address_packet(packet, ether_type, self.workload.address) if node in self.halted else None

    def _capture(self) -> None:
        """Listens on the candidates' switch ports, which receive their packets even during a partition."""
        with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ETH_P_ALL)) as wire:
            wire.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMP, 1)
            wire.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 24)
            while not self.stopped.is_set() and self._has_remnants():
                packet, ancillary, _, (interface, ether_type, direction, *_) = wire.recvmsg(128, 64)
                node = interface.partition("-")[2]
                if node in CANDIDATES and direction != socket.PACKET_OUTGOING and (text := self._describe(node, packet, ether_type)):
                    seconds, microseconds = struct.unpack("ll", ancillary[0][2])
                    at = seconds + microseconds / 1e6 - time.time() + time.monotonic()
                    self.history.packets[node].append(Sample(at, at, text))

    def _poll(self, observe: Callable[[], T], interval: float, samples: list[Sample[T]]) -> None:
        def record() -> None:
            start = time.monotonic()
            value = observe()
            samples.append(Sample(start, time.monotonic(), value))

        def repeat() -> None:
            while not self.stopped.wait(interval):
                record()

        record()
        threading.Thread(target=repeat, daemon=True).start()

    def _request(self, channel: Channel) -> Reply:
        number = next(self.sequence)
        ok, output = channel.call(run=f"N={number}; {self.workload.request}") or (False, "the client is off")
        return Reply(number, ok, output)

    def _activity(self, channel: Channel) -> frozenset[str]:
        found = frozenset(channel.call(processes=self.workload.processes, address=self.workload.address, test=self.workload.active_test) or ())
        if "halted" in found:
            self.halted.add(channel.machine.name)
        else:
            self.halted.discard(channel.machine.name)
        return found - {"halted"}

    @staticmethod
    def _status(channel: Channel) -> Status:
        if channel.machine.name not in CANDIDATES:  # a witness's JSON is its register, which has no grade
            reply = channel.call(run="exec hotspare status --check")
            return Status(bool(reply and reply[0]))
        ok, output = channel.call(run="exec hotspare status --json") or (False, "")
        report = json.loads(output) if ok else None
        if not isinstance(report, dict) or not report.get("answers"):
            return Status(False)
        groups = report["answers"]
        ready = tuple(node["node"] for node in groups[0]["nodes"] if node["condition"] == "ready")
        return Status(all(group["grade"] == "protected" for group in groups), ready, tuple(why for group in groups for why in group["reasons"]))

    def save(self, path: Path) -> None:
        """Writes every change in the history, with wall-clock times that match the journals."""
        series = {"client": [(it.end, f"{it.value.ok} {it.value.output[:200]!r}") for it in self.history.requests]}
        series |= {f"{node} runs": [(it.end, str(sorted(it.value))) for it in samples] for node, samples in self.history.activity.items()}
        series |= {f"{node} reports": [(it.end, str(it.value)) for it in samples] for node, samples in self.history.statuses.items()}
        offset = time.time() - time.monotonic()
        changes = sorted(
            (next(run)[0] + offset, name, text) for name, values in series.items() for text, run in itertools.groupby(values, lambda value: value[1])
        )
        path.write_text("".join(f"{time.strftime('%T', time.gmtime(at))}.{int(at % 1 * 1000):03} {name} {text}\n" for at, name, text in changes))
