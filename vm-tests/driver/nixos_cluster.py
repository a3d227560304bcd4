"""Test machines that boot systems built by Nix, with the file system layout of NixOS. See tests/nixos/README.md."""

from __future__ import annotations

import hashlib
import os
import shutil
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from cluster import LAB, PROGRAMS, REPO, Cluster
from machine import MachineError
from machines.nixos_driver import DriverMachine
from machines.nixos_store import Store
from nspawn import Nspawn, sh

NODES = ("alpha", "beta", "witness")
PROFILE = "nix/var/nix/profiles/system"
NIXBLD_GID = 30000
DEBIAN_PATH = b"/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
NIXOS_PATH = b"/run/current-system/systemd/bin\0"
# The units through which the driver reaches a virtual machine.
DRIVER_UNITS = ("lab-agent.service", "basic.target.wants/lab-agent.service", "multi-user.target.wants/systemd-networkd.service", "systemd-udev-trigger.service.d")
# Debian's integration of hotspare and of the services, which would hide omissions in the module.
DEBIAN_FILES = """etc/systemd/system usr/lib/systemd/system etc/init.d etc/nginx var/log/nginx var/lib/postgresql etc/mysql var/lib/mysql usr/share/doc
usr/lib/systemd/system-generators/[!s]* usr/lib/tmpfiles.d/postgresql* usr/lib/tmpfiles.d/mariadb* usr/lib/*.d/*hotspare* usr/lib/udev/rules.d/*hotspare*
usr/lib/systemd/catalog/hotspare* usr/share/dbus-1/system.d/*hotspare*
usr/lib/udev/rules.d/*sg3* usr/lib/udev/rules.d/*path* usr/lib/udev/rules.d/*-nm-* usr/lib/udev/rules.d/*iscsi*""".split()


def remove_debian_files(root: Path) -> None:
    for unit in DRIVER_UNITS:
        if os.path.lexists(source := root / "etc/systemd/system" / unit):
            target = root / "usr/local/lib/systemd/system" / unit
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.move(source, target)
    sh("rm", "-rf", *(str(path) for pattern in DEBIAN_FILES for path in root.glob(pattern)))
    sh("sed", "-i", "/^postgres:/d; /^mysql:/d", *(str(root / "etc" / name) for name in ("passwd", "shadow", "group", "gshadow")))


def restrict_default_path(root: Path) -> None:
    """Changes systemd's compiled-in search path to its own programs, as the patch in nixpkgs does."""
    [library] = root.glob("usr/lib/*/systemd/libsystemd-shared-*.so")
    code = library.read_bytes()
    if DEBIAN_PATH not in code:
        raise MachineError(f"cannot find the default search path in {library}")
    library.write_bytes(code.replace(DEBIAN_PATH, NIXOS_PATH + DEBIAN_PATH[len(NIXOS_PATH) :]))


def install_init(root: Path) -> None:
    systemd = root / "usr/lib/systemd/systemd"
    shutil.copy2(systemd, systemd.with_suffix(".real"))
    systemd.write_text(f'#!/bin/sh\nexec /{PROFILE}/init "$@"\n')


class NixosCluster(Cluster):
    """Scenarios see this object as `testbed`. A machine stays a Debian system until a NixOS system is installed on it."""

    def _configure(self, more: str) -> None:
        client = self.machines["client"]
        for unit in ("nginx", "keepalived", "openipmi", "postgresql", "prometheus", "prometheus-node-exporter"):
            self.disable(client, f"{unit}.service")
        self.debian = self.work / "debian"
        self.debian.mkdir()
        sh("mount", "-t", "overlay", "overlay", "-o", f"lowerdir={self.machines['alpha'].tree}", str(self.debian))
        patterns = ("bin/hotspare*", "bin/vip-claim", "bin/lab-*", "lib/systemd/system-generators/hotspare-*")
        self.store = Store(self.work / "nixos", [path for pattern in patterns for path in self.debian.glob(f"usr/{pattern}")], self.debian)

    def share_store(self) -> None:
        """Reuses what other runs have built. Nix does not see the programs and the Debian tree as inputs, so they select the store."""
        key = hashlib.sha256((self.machines["alpha"].tree + self.store.nix("--version")).encode()).hexdigest()[:12]
        shared = LAB / f"installed-nix-{key}"  # expires like the layers of cluster.install
        shared.mkdir(exist_ok=True)
        os.utime(shared)
        sh("mount", "--bind", "--mkdir", str(shared), str(self.store.host_path("/nix")))

    def script_globals(self) -> dict[str, Any]:
        """Returns the globals that a NixOS test script has once vm-tests/nixos/driver.py has run."""
        machine_class = type("Machine", (DriverMachine,), {})  # driver.py modifies the class
        machines = {name: machine_class(backend) for name, backend in self.machines.items()}
        scope = {**machines, "driver": SimpleNamespace(machines=list(machines.values())), "testbed": self}
        extensions = REPO / "vm-tests/nixos/driver.py"
        exec(compile(extensions.read_text(), str(extensions), "exec"), scope)  # noqa: S102
        return scope

    def generate_keys(self, path: str = "etc/hotspare/node.key", names: tuple[str, ...] = NODES) -> dict[str, str]:
        """Creates each node's private key before its first boot, and returns the public keys."""
        return {name: sh(str(self.debian / "usr/bin/hotspare"), "keygen", "--out", str(self.machines[name].root / path)).strip() for name in names}

    def install(self, systems: dict[str, str]) -> None:
        """Makes each machine boot its system. A virtual machine sees only what was built before its first boot."""
        store = self.store.host_path("/nix/store")
        os.chown(store, 0, NIXBLD_GID)
        store.chmod(0o1775)
        for name, system in systems.items():
            self._install(self.machines[name], store, system)

    @staticmethod
    def _install(machine: Nspawn, store: Path, system: str) -> None:
        root = machine.root
        remove_debian_files(root)
        restrict_default_path(root)
        install_init(root)
        (root / PROFILE).parent.mkdir(parents=True)
        (root / PROFILE).symlink_to(system)
        sh("mount", "--bind", "--mkdir", str(store), str(root / "nix/store"))
        # The precompiled generator refers to /usr/bin instead of the package's store path.
        for program in PROGRAMS.split():
            (root / "usr/bin" / program).unlink(missing_ok=True)
            (root / "usr/bin" / program).symlink_to(f"/run/current-system/sw/bin/{program}")
        # Machines with different histories allocate different IDs to the same user.
        with (root / "etc/login.defs").open("a") as settings:
            settings.write(f"SYS_UID_MAX {900 - 20 * machine.number}\nSYS_GID_MAX {900 - 20 * machine.number}\n")
