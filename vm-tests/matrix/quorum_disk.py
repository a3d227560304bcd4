"""The iSCSI target of the workloads with a quorum disk, and their faults. LUN 0 is the quorum disk, and LUN 1 is for data."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager

import iscsi
from fixtures.impairments import separated
from machine import Machine

from .oracle import Outage, Rule, Violation
from .testbed import Testbed
from .trial import Trial
from .workload import CANDIDATES

SECTORS = 32768
HEALTHY = "linear /dev/vdb 0"
SCRIPT = "/usr/local/lib/export-luns"
UNIT = f"""[Unit]
Description=iSCSI target
Requires=dev-vdb.device dev-vdc.device
After=dev-vdb.device dev-vdc.device
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=bash -e {SCRIPT}
[Install]
WantedBy=multi-user.target
"""


def export_luns(testbed: Testbed) -> None:
    """Exports both LUNs, now and at every boot. The quorum disk is a device-mapper device, whose table the faults replace."""
    target = testbed["witness"]
    target.copy_text(SCRIPT, f"dmsetup create quorum --table '0 {SECTORS} {HEALTHY}'\n" + iscsi.export("/dev/mapper/quorum", "/dev/vdc"))
    target.copy_text("/etc/systemd/system/export-luns.service", UNIT)
    target.succeed("systemctl enable --now export-luns.service", timeout=120)
    for name in CANDIDATES:
        for path, text in iscsi.initiator(name).items():
            testbed[name].copy_text(f"/{path}", text)


@contextmanager
def _mapped_to(target: Machine, table: str) -> Iterator[None]:
    def load(table: str) -> None:
        target.succeed(f"dmsetup reload quorum --table '0 {SECTORS} {table}' && dmsetup resume quorum", timeout=60)

    load(table)
    yield
    load(HEALTHY)


def slow(target: Machine, milliseconds: int) -> AbstractContextManager[None]:
    """Delays the quorum disk's writes."""
    return _mapped_to(target, f"delay /dev/vdb 0 0 /dev/vdb 0 {milliseconds}")


@contextmanager
def write_protected(target: Machine) -> Iterator[None]:
    flags = f"{iscsi.PORTAL_GROUP}/acls/*/lun_0/write_protect"
    target.succeed(f"echo 1 | tee {flags}")
    yield
    target.succeed(f"echo 0 | tee {flags}")


def _expect_degraded_service(trial: Trial, since: float) -> None:
    """Every node must report the fault for two outage budgets, and no request may have failed since `since`."""
    trial.wait_not_ok()
    noticed = time.monotonic()
    time.sleep(2 * trial.testbed.outage_budget)
    for name, samples in trial.history.statuses.items():
        if any(it.value.ok for it in samples if it.start >= noticed):
            raise Violation(Rule.TRUTHFUL, f"{name} reported OK again while the fault lasted")
    if failed := [it for it in trial.history.requests if it.start >= since and not it.value.ok]:
        raise Violation(Rule.WORKLOAD, f"{len(failed)} requests failed, the first after {failed[0].start - since:.1f} s: {failed[0].value.output}")


def _power_cut_during_partition(trial: Trial) -> None:
    """The nodes lose each other but not the disk. The standby must wait while the primary lives, and take over when it dies."""
    old = trial.wait_protected()
    new = trial.other(old)
    separated_at = time.monotonic()
    with separated(old, new):
        with trial.collect():
            _expect_degraded_service(trial, separated_at)
        if any(it.value for it in trial.history.activity[new.name] if it.start >= separated_at):
            raise Violation(Rule.STABLE, f"{new.name} became active although {old.name} reached the disk")
        since = time.monotonic()
        old.crash()
        trial.wait_serving(new, since)
        outage = trial.record_outage(since)
    old.start()
    trial.expect_primary(new)
    # Renewals on the disk do not show that clients were served, so the standby's upper bound includes the partition.
    trial.check_reported(new, Outage(outage.at_least, outage.at_most + since - separated_at))


def _disk_loss(trial: Trial) -> None:
    """All I/O to the quorum disk fails. The data LUN still works."""
    primary = trial.wait_protected()
    since = time.monotonic()
    with _mapped_to(trial.testbed["witness"], "error"), trial.collect():
        _expect_degraded_service(trial, since)
    trial.expect_primary(primary)


def survives_partition_and_disk_loss(trial: Trial) -> None:
    _power_cut_during_partition(trial)
    _disk_loss(trial)
    trial.isolate_primary()
