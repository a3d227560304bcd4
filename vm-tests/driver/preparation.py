"""Prepares the programs and Debian trees of a run, before the run enters namespaces that cannot reach the mirror."""

from __future__ import annotations

import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import cluster
import first
import layers
from machine import Log, MachineError
from releases import commit_of


@dataclass
class Requirements:
    packages: str = cluster.PACKAGES  # of the base tree
    lab_programs: tuple[str, ...] = cluster.LAB_PROGRAMS
    layers: set[str] = field(default_factory=set)
    stock_suites: set[str] = field(default_factory=set)
    virtual_machines: set[tuple[str, str]] = field(default_factory=set)  # the kernel and the added packages
    releases: set[str] = field(default_factory=set)
    witnesses: set[str] = field(default_factory=set)  # the architectures of static witnesses
    nix: bool = False


DEMO = Requirements("systemd,systemd-sysv,dbus,iproute2,nginx-light,curl,jq", ("lab-client",))


def prepare_machines(log: Log, required: Requirements) -> Path:
    """Prepares everything except this checkout's programs, and returns the base tree."""
    if required.nix and subprocess.call([cluster.REPO / "vm-tests/tools.sh", "nixos"]) != 0:
        raise MachineError("cannot install Nix")
    if required.witnesses and subprocess.call([cluster.REPO / "packaging/witness.sh", *sorted(required.witnesses)]) != 0:
        raise MachineError("cannot build the static witness")
    tree = cluster.debian(log, required.packages, "containers")
    for kernel, names in sorted(required.virtual_machines):
        cluster.machines_of(log, kernel, partial(layers.with_packages, log, packages=names.split()))
    for suite in sorted(required.stock_suites):
        cluster.stock(log, suite)
    for names in sorted(required.layers):
        layers.with_packages(log, tree, names.split())
    for release in sorted(required.releases):
        first.build(log, commit_of(release))
    return tree


def prepare(log: Log, required: Requirements) -> tuple[Path, Path]:
    """Builds the programs while the machines are prepared. Returns the base tree and the layer with the programs."""
    with ThreadPoolExecutor() as pool:
        machines = pool.submit(prepare_machines, Log(log.verbose), required)
        cluster.build(log, required.lab_programs)
        if not machines.done():
            log.info("waiting for the Debian packages to be installed")
        return machines.result(), cluster.install(required.lab_programs)
