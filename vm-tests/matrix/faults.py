"""The faults. Each starts and ends with a protected cluster, and makes the node that had the fault take over again."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from fixtures import service_faults
from fixtures.impairments import lossy_ports, separated, slow_voter_disk
from layers import ARCHIVES
from nspawn import sh

from . import quorum_disk
from .oracle import DETECTION_TIME, Rule, Sample, Violation
from .testbed import CONFIG, HOTSPARE_DEBS, Node
from .trial import Trial
from .workload import CANDIDATES, VOTERS

CLIENT_NETWORK = 1
VOTER_STATE = "/var/lib/hotspare-arbiter"

# The workloads whose groups cannot be frozen.
NEVER_SUSPENDED = {"docker-compose", "libvirt", "lvs", "nfs", "ocf", "ocfs2", "provider-address", "quorum-disk-shared", "timer", "wireguard"}
NEVER_SUSPENDED |= {f"{database}-replication" for database in ("mariadb", "postgresql", "valkey")}


def switchover(trial: Trial) -> None:
    trial.switch_over()
    trial.switch_over()


def power_cut(trial: Trial) -> None:
    trial.fail_over(lambda node: node.crash(), lambda node: node.start())
    trial.isolate_primary()


def partition(trial: Trial) -> None:
    trial.isolate_primary()
    trial.isolate_primary()


def dead_port(trial: Trial) -> None:
    """The primary's client-side switch port stops forwarding but keeps carrier. Its second link still works."""
    trial.fail_over(lambda node: node.block_network(CLIENT_NETWORK), lambda node: node.unblock_network(CLIENT_NETWORK))
    trial.isolate_primary()


def dead_switch(trial: Trial) -> None:
    """Both candidates lose the client network for longer than the detection time. No failover can help, and status must not be OK."""
    primary = trial.primary()
    for node in (trial.other(primary), primary):
        node.block_network(CLIENT_NETWORK)
    time.sleep(DETECTION_TIME + 5)
    with trial.collect():  # the client's retry timers are no excuse while the fault lasts
        trial.history.check_truthful(trial.started, client_delay=0)
    for node in (primary, trial.other(primary)):
        node.unblock_network(CLIENT_NETWORK)
    trial.expect_primary(primary)


def freeze(trial: Trial) -> None:
    def stop(node: Node) -> None:
        node.freeze()
        if trial.workload.forwards:
            node.block()

    def thaw(node: Node) -> None:
        if trial.workload.forwards:
            node.unblock()
        node.thaw()
        thawed, statuses = time.monotonic(), trial.history.statuses[node.name]
        trial.history.freezes.append(Sample(trial.started, thawed, node.name))
        # With a quorum disk, the node may reset because a process that waits for iSCSI cannot be killed.
        if trial.workload.quorum_disk or trial.workload.fences_itself:
            trial.wait(lambda: trial.boot_if_reset(node) or (statuses[-1].start > thawed and statuses[-1].value.ok), Rule.RECOVERY, "a reset or status OK")

    trial.fail_over(stop, thaw)
    trial.isolate_primary()


@contextmanager
def hiccup(trial: Trial) -> Iterator[Node]:
    """Provides the primary, which must not reset. A group that is suspended must also keep its node and its lease term."""
    primary = trial.primary()
    invocation = "systemctl show -P InvocationID cluster-lease"
    before = primary.succeed(invocation)
    yield primary

    since = time.monotonic()
    trial.wait_protected(since + trial.testbed.outage_budget)
    trial.record_outage(trial.started)
    if trial.testbed.guide.example.stem not in NEVER_SUSPENDED and primary.succeed(invocation) != before:
        raise Violation(Rule.STABLE, f"the group was restarted on {primary.name}")


def stall(trial: Trial) -> None:
    """The primary stands still for half of the outage budget."""
    with hiccup(trial) as primary:
        since = time.monotonic()
        primary.freeze()
        time.sleep(trial.testbed.outage_budget / 2)
        primary.thaw()
        trial.history.freezes.append(Sample(since, time.monotonic(), primary.name))


def blackout(trial: Trial) -> None:
    """The whole network fails for 20 s, and the primary's ports return last."""
    with hiccup(trial) as primary:
        nodes = (trial.testbed["witness"], trial.other(primary), primary)
        for node in nodes:
            node.block()
        time.sleep(20)
        for node in nodes:
            time.sleep(1)
            node.unblock()


def service_crash(trial: Trial) -> None:
    """Depending on its unit's `Restart=`, the service either restarts in place or fails over."""
    node, since = trial.primary(), time.monotonic()
    node.succeed(trial.workload.crash_command)
    primary = trial.wait_protected()
    outage = trial.record_outage(since)
    if primary is node:
        trial.switch_over()
    else:
        trial.check_reported(primary, outage)
    trial.isolate_primary()


@contextmanager
def fresh_primary(trial: Trial) -> Iterator[None]:
    """Provides a primary without the optional probe. It has rebooted, because each failure in an earlier trial doubles its backoff."""
    config = trial.testbed["alpha"].succeed(f"cat {CONFIG}")
    if trial.workload.optional_probe:
        trial.testbed.push(re.sub(r"(?m)^ *probe .*\n", "", config))
    trial.other(trial.wait_protected()).reboot()
    trial.wait_protected()
    trial.switch_over()
    trial.outages.clear()

    if trial.workload.optional_probe:
        trial.primary().fail("pgrep -x hotspare-probe")
    yield

    if trial.workload.optional_probe:
        trial.testbed.push(config)
        trial.wait_protected()
    trial.isolate_primary()


def crash_loop(trial: Trial) -> None:
    """Some requests succeed between the crashes, so there is no single outage to report."""
    with fresh_primary(trial):
        old, since = trial.primary(), time.monotonic()
        service_faults.start_crash_loop(old, trial.workload.crash_command)
        trial.wait_serving(trial.other(old), since, service_faults.CRASH_LOOP_FAILOVER_TIME)
        trial.record_outage(since)
        service_faults.stop_crash_loops(old)
        trial.expect_primary(trial.other(old))


def hang(trial: Trial) -> None:
    trial.detection_time = service_faults.HANG_DETECTION_TIME
    trial.takeover_timeout = service_faults.HANG_RECOVERY_TIME
    with fresh_primary(trial):
        trial.fail_over(
            lambda node: node.succeed(trial.workload.crash_command.replace("KILL", "STOP")),
            lambda node: node.succeed(trial.workload.resume),
        )


def reboot(trial: Trial) -> None:
    """Reboots the witness, the standby and the primary."""
    primary = trial.primary()
    for node in (trial.testbed["witness"], trial.other(primary)):
        node.reboot()
        trial.expect_primary(primary)
    trial.fail_over(lambda node: node.shutdown(), lambda node: node.start())
    trial.isolate_primary()


def cold_start(trial: Trial) -> None:
    # A primary that outlived its standby would put the user's own replicas ahead of that node.
    primary = trial.primary()
    for name in sorted(VOTERS, key=lambda name: name != primary.name):
        trial.testbed[name].crash()
    for name in VOTERS:
        trial.testbed[name].start()
    trial.wait_protected()
    trial.record_outage(trial.started)
    trial.isolate_primary()


def upgrade(trial: Trial) -> None:
    """Reinstalls the service's and hotspare's packages on every node, for which dpkg runs the same scripts as for a newer version."""
    primary = trial.primary()
    witnesses = [trial.testbed[name] for name in trial.workload.nodes if name not in CANDIDATES]
    for node in (*witnesses, trial.other(primary), primary):
        service = trial.testbed.guide.packages[node.name] if node.name in CANDIDATES else []
        debs = " ".join(f"{ARCHIVES}/{package}_*.deb" for package in service)
        node.succeed(f"DEBIAN_FRONTEND=noninteractive dpkg -i --force-confold {debs} {HOTSPARE_DEBS}/*.deb && sync -f /", timeout=180)
        if node is not primary:
            trial.expect_primary(primary)
    stayed = trial.wait_protected() is primary  # a probe may fail while the package has its service stopped
    trial.record_outage(trial.started)
    if stayed:
        trial.switch_over()
    trial.isolate_primary()


def partial_partition(trial: Trial) -> None:
    """The standby cannot reach the witness. The primary reaches both."""
    trial.expect_warning(separated(trial.testbed["witness"], trial.other(trial.primary())))


def read_only_witness(trial: Trial) -> None:
    """The witness's state moves to a file system of its own, which then turns read-only. A quorum disk is write-protected."""
    if trial.workload.quorum_disk:
        trial.expect_warning(quorum_disk.write_protected(trial.testbed["witness"]))
        return
    witness, disk = trial.testbed["witness"], trial.testbed.work / "witness-disk"
    if not disk.exists():
        witness.shutdown()
        sh("mount", "--mkdir", "-t", "tmpfs", "tmpfs", str(disk))
        sh("cp", "-aT", f"{witness.root}{VOTER_STATE}", str(disk))
        witness.binds.append(f"{disk}:{VOTER_STATE}")
        witness.start()

    @contextmanager
    def read_only() -> Iterator[None]:
        sh("mount", "-o", "remount,ro", str(disk))
        yield
        sh("mount", "-o", "remount,rw", str(disk))

    trial.expect_warning(read_only())


def lossy_port(trial: Trial) -> None:
    """The primary's client-side port loses 30 % of its packets. Some requests succeed, so there is no single outage to report."""
    old = trial.primary()
    with lossy_ports([old], CLIENT_NETWORK, 30):
        trial.wait_serving(trial.other(old), trial.started)
        trial.wait_not_ok()
    trial.record_outage(trial.started)
    trial.expect_primary(trial.other(old))
    trial.isolate_primary()


def slow_disk(trial: Trial) -> None:
    """A synced write on the witness or the quorum disk takes 40 % of the outage budget."""
    slow = quorum_disk.slow if trial.workload.quorum_disk else slow_voter_disk
    trial.expect_warning(slow(trial.testbed["witness"], trial.testbed.outage_budget * 400))


LATENT_FAULTS = (partial_partition, read_only_witness, lossy_port, slow_disk)
FAULTS: dict[str, Callable[[Trial], None]] = {
    fault.__name__.replace("_", "-"): fault
    for fault in (switchover, power_cut, partition, dead_port, dead_switch, freeze, stall, blackout, service_crash, crash_loop, hang, reboot, cold_start, upgrade, *LATENT_FAULTS)
}
