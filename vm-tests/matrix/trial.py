"""One fault applied to one workload: the steps that faults are written in, and the oracle's verdict."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

from machine import until

from .oracle import DETECTION_TIME, History, Outage, Rule, Violation, check_outage
from .testbed import Node, Testbed
from .workload import CANDIDATES

TAKEOVER_TIMEOUT = 45.0
LATENT_DETECTION_TIME = 60.0
RECOVERY_TIMEOUT = 85.0  # shorter than systemd's job timeout, so that a boot which waits for a device fails


class Trial:
    def __init__(self, testbed: Testbed, history: History) -> None:
        self.testbed, self.history, self.workload = testbed, history, testbed.workload
        self.started = time.monotonic()
        self.silent_since = self.started
        self.takeover_timeout = TAKEOVER_TIMEOUT
        self.detection_time = DETECTION_TIME
        self.violations: list[Violation] = []
        self.outages: list[Outage] = []

    def run(self, fault: Callable[[Trial], None]) -> bool:
        """Applies the fault and collects violations. Returns whether the cluster is fit for another trial."""
        completed = False
        with self.collect():
            fault(self)
            completed = True
            if self.workload.stored:
                self.check_stored(self.workload.stored)
        with self.collect():
            self.history.check_exclusive(self.started, self.workload.kernel_state)
        with self.collect():
            self.history.check_silent(self.silent_since)
            if self.workload.kernel_state and not any(self.history.packets.values()):
                raise Violation(Rule.WORKLOAD, "the oracle has captured none of the service's packets")
        with self.collect():
            self.history.check_truthful(self.started, self.workload.client_delay, self.detection_time)
        return completed

    @contextmanager
    def collect(self) -> Iterator[None]:
        """Records a violation and carries on."""
        try:
            yield
        except Violation as violation:
            self.violations.append(violation)

    def check_stored(self, command: str) -> None:
        read_at = time.monotonic()
        self.history.check_durable({int(word) for word in self.testbed["client"].succeed(command, timeout=60).split()}, read_at)

    def wait(self, condition: Callable[[], object], rule: Rule, expectation: str, timeout: float = RECOVERY_TIMEOUT) -> None:
        if not until(lambda: condition() or None, timeout, 0.1):
            activity = {node: sorted(samples[-1].value) for node, samples in self.history.activity.items()}
            statuses = {node: samples[-1].value for node, samples in self.history.statuses.items()}
            raise Violation(rule, f"expected {expectation} within {timeout:.0f} s; last seen: {self.history.requests[-1].value}, {activity}, {statuses}")

    def _serves(self, name: str, since: float) -> bool:
        """Whether the node was active both before and after the latest request, which succeeded."""
        request = self.history.requests[-1]
        if not request.value.ok or (self.workload.names_node and request.value.output != name):
            return False
        samples = self.history.activity[name]
        before = next((it for it in reversed(samples) if it.end <= request.start), None)
        # A pattern that matches nothing would make the exclusiveness check vacuous.
        expected = "process" if self.workload.processes else "test" if self.workload.active_test else "address"
        return before is not None and before.start >= since and all(any(item.startswith(expected) for item in it.value) for it in (before, samples[-1]))

    def other(self, node: Node) -> Node:
        return next(self.testbed[name] for name in CANDIDATES if name != node.name)

    def wait_protected(self, since: float | None = None) -> Node:
        """Waits until the client is served and all nodes report OK with a ready standby. Returns the observed primary."""
        since = time.monotonic() if since is None else since
        primaries: list[Node] = []

        def protected() -> bool:
            latest = {node: samples[-1] for node, samples in self.history.statuses.items()}
            serving = [self.testbed[name] for name in CANDIDATES if self._serves(name, since)]
            primaries[:] = [node for node in serving if self.other(node).name in latest[node.name].value.ready]
            return bool(primaries) and all(it.start >= since and it.value.ok for it in latest.values())

        self.wait(protected, Rule.RECOVERY, "a served client and status OK on all nodes")
        return primaries[0]

    def primary(self) -> Node:
        """Returns the primary of a protected cluster, without waiting for new samples."""
        return self.wait_protected(since=0)

    def expect_primary(self, node: Node) -> None:
        if self.wait_protected() is not node:
            raise Violation(Rule.STABLE, f"{node.name} is no longer primary")

    def wait_serving(self, node: Node, since: float, timeout: float | None = None) -> None:
        self.wait(lambda: self._serves(node.name, since), Rule.TAKEOVER, f"{node.name} to serve", timeout or self.takeover_timeout)

    def wait_not_ok(self) -> None:
        """Waits until no node reports OK, and both candidates give a reason."""
        since = time.monotonic()

        def noticed() -> bool:
            latest = {node: samples[-1] for node, samples in self.history.statuses.items()}
            return all(it.start >= since and not it.value.ok for it in latest.values()) and all(latest[name].value.reasons for name in CANDIDATES)

        self.wait(noticed, Rule.TRUTHFUL, "every node to report the fault", LATENT_DETECTION_TIME)

    def expect_warning(self, fault: AbstractContextManager[None]) -> None:
        """Injects a fault that would only harm the next failover. It must be reported and move nothing."""
        primary = self.wait_protected()
        with fault, self.collect():
            self.wait_not_ok()
        self.expect_primary(primary)
        self.isolate_primary()
        self.outages.clear()  # the fault itself caused none

    def fail_over(self, inject: Callable[[Node], object], repair: Callable[[Node], object] = lambda _: None, is_planned: bool = False) -> None:
        """Injects a fault into the primary. The standby, which status calls ready, must serve before the fault is repaired."""
        old = self.primary()
        new, since = self.other(old), time.monotonic()
        inject(old)
        command_time = time.monotonic() - since
        self.wait_serving(new, since)
        outage = self.record_outage(since)
        repair(old)
        self.expect_primary(new)
        # A switchover counts from the decision to stop until the last unit is up. Clients can be served during both ends.
        self.check_reported(new, Outage(outage.at_least, max(outage.at_most, command_time)) if is_planned else outage)

    def record_outage(self, since: float) -> Outage:
        self.outages.append(self.history.longest_outage(since))
        return self.outages[-1]

    def check_reported(self, primary: Node, outage: Outage) -> None:
        moved = json.loads(primary.succeed("hotspare status --json 2>/dev/null", timeout=60))["answers"][0]["moved"]
        timeline = json.loads(primary.succeed("hotspare timeline --json 2>/dev/null", timeout=60))
        for source, report in (("status", moved), ("timeline", timeline)):
            with self.collect():
                reported = report["out_ms"] if report and report["to"] == primary.name else None
                check_outage(f"{source} on {primary.name}", reported, outage, self.workload.client_delay + self.workload.storage_delay, self.workload.probe_interval)

    def switch_over(self) -> None:
        def request(old: Node) -> None:
            status, output = old.execute(f"hotspare switchover --to {self.other(old).name}", timeout=150)
            if status != 0:
                raise Violation(Rule.TAKEOVER, f"switchover exited with status {status}: {output}")

        self.fail_over(request, is_planned=True)

    def isolate_primary(self) -> None:
        def reconnect(node: Node) -> None:
            node.unblock()
            self.boot_if_reset(node)

        self.fail_over(lambda node: node.block(), reconnect)

    def boot_if_reset(self, node: Node) -> bool:
        """A node resets itself if a killed process does not exit in time. Unlike real hardware, a test machine then stays off."""
        if not node.process or node.process.poll() is None:
            return False
        self.testbed.log.info(f"{node.name} has reset itself")
        node.wait_for_shutdown()
        node.start()
        return True
