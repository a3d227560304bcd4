"""Assembles bootable systems from hosts that the nixpkgs in $NIXPKGS evaluates. See tests/nixos/README.md.

No builder of nixpkgs runs. Units, scripts and settings are read from their derivations, and each package is replaced by
Debian's programs or by tests/nixos/real/stand_in.py.
"""

from __future__ import annotations

import ast
import hashlib
import json
import os
import re
import shutil
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from machine import MachineError
from machines.nixos_store import REPO, SYSTEM, Store

REAL = REPO / "tests/nixos/real"
MODEL = REPO / "tests/nixos/nixpkgs/nixos"
REFERENCE = re.compile(r"(/nix/store/[a-z0-9]{32}-[\w+.?=-]+)((?:/[\w+.@-]+)*)")
SAME_NAMES = "bash coreutils curl diffutils e2fsprogs findutils iproute2 iptables jq kmod nftables procps rsync".split()
DEBIAN_PACKAGES = {name: name for name in SAME_NAMES} | {
    "bash-interactive": "bash",
    "coreutils-full": "coreutils",
    "gawk": "mawk",
    "getent-glibc": "libc-bin",
    "gnugrep": "grep",
    "gnused": "sed",
    "iputils": "iputils-ping",
    "networkmanager": "network-manager",
    "perl": "perl-base",
    "systemd": "systemd systemd-sysv udev dbus dbus-system-bus-common",
    "util-linux": "util-linux mount bsdutils",
    "util-linux-minimal": "util-linux mount bsdutils",
}
# Programs that are in no package's list of files.
ALTERNATIVES = {"bash": ["/usr/bin/sh"], "iptables": ["/usr/sbin/iptables", "/usr/sbin/ip6tables"], "mawk": ["/usr/bin/awk"]}
# Programs that scripts find through PATH, besides a package's main program.
MORE_PROGRAMS = {"postgresql-and-plugins": ["initdb", "psql"]}
# The test driver provides the host names, and Debian's libraries need their own settings.
DEBIAN_ETC = re.compile(r"hosts|login\.defs|nsswitch\.conf|pam\.d/.*")


@dataclass(frozen=True)
class Derivation:
    outputs: dict[str, str]  # the name of each output by its path
    inputs: list[Path]
    attributes: dict[str, Any]

    @property
    def package_name(self) -> str:
        return re.split(r"-\d", self.attributes["name"])[0]

    @property
    def text_destination(self) -> str | None:
        """Returns the path below the output to which the derivation only copies its text."""
        if "text" not in self.attributes:
            return None
        name = self.attributes["name"]
        return self.attributes.get("destination", f"/{name.removeprefix('unit-')}" if name.startswith("unit-") else None)


@cache
def read_derivation(file: Path) -> Derivation:
    """Reads a .drv file, whose format is a subset of Python's literals."""
    outputs, inputs, *_, environment = ast.literal_eval(file.read_text().removeprefix("Derive"))
    attributes = dict(environment)
    attributes |= json.loads(attributes.get("__json", "{}"))
    return Derivation({path: name for name, path, *_ in outputs}, [file.with_name(Path(path).name) for path, _ in inputs], attributes)


def link(target: str | Path, name: Path) -> None:
    name.parent.mkdir(parents=True, exist_ok=True)
    name.unlink(missing_ok=True)
    name.symlink_to(target)


def write(file: Path, text: str, is_executable: bool = False) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    file.chmod(0o555 if is_executable else 0o444)


class RealHosts:
    def __init__(self, store: Store, debian: Path) -> None:
        if "NIXPKGS" not in os.environ:
            raise MachineError("this scenario needs the modules of nixpkgs\nSet NIXPKGS to a checkout of it.")
        self.store = store
        self.debian = debian
        self.evaluated = store.work / "evaluated"
        self.derivations: dict[str, Derivation] = {}
        self.stand_ins: set[str] = set()
        self.hotspare = store.build(f"packages.{SYSTEM}.hotspare.out")
        self.stand_in = f"/nix/store/{'0' * 32}-stand-in"
        write(store.host_path(self.stand_in), (REAL / "stand_in.py").read_text(), is_executable=True)

    def build(self, module: str, names: list[str]) -> dict[str, str]:
        """Returns the systems of these hosts by name. `module` is the Nix expression of their common configuration."""
        expression = f"map (import {REAL}/whole-host.nix {os.environ['NIXPKGS']} ({module})) (builtins.fromJSON ''{json.dumps(names)}'')"
        files = json.loads(self.store.nix("eval", "--store", str(self.evaluated), "--impure", "--json", "--expr", expression))
        return {name: self._assemble(read_derivation(self.evaluated / file.lstrip("/"))) for name, file in zip(names, files, strict=True)}

    def _learn_inputs(self, derivation: Derivation) -> None:
        for dependency in map(read_derivation, derivation.inputs):
            self.derivations |= dict.fromkeys(dependency.outputs, dependency)

    def _provide(self, text: str) -> None:
        """Creates the store paths that this text refers to."""
        for path, rest in REFERENCE.findall(text):
            if not os.path.lexists(self.store.host_path(path)):
                self._create(path, is_directory=bool(rest))
            if path in self.stand_ins and re.fullmatch(r"/(s?bin|libexec)/.+", rest):
                link(self.stand_in, self.store.host_path(path + rest))

    def _create(self, path: str, is_directory: bool) -> None:
        out = self.store.host_path(path)
        derivation = self.derivations.get(path)
        if derivation is None:
            source = self.evaluated / path.lstrip("/")
            if source.exists():
                (shutil.copytree if source.is_dir() else shutil.copy)(source, out)
            return
        attributes = derivation.attributes
        name = derivation.package_name
        if derivation.text_destination is not None:
            write(self.store.host_path(path + derivation.text_destination), attributes["text"], bool(attributes.get("executable")))
            self._learn_inputs(derivation)
            self._provide(attributes["text"])
        elif name.endswith(".json") and "value" in attributes:
            write(out, attributes["value"] if isinstance(attributes["value"], str) else json.dumps(attributes["value"]))
        elif name.endswith(".kdl"):  # our module checks and copies its source
            self._learn_inputs(derivation)
            self._provide(attributes["source"])
            shutil.copy(self.store.host_path(attributes["source"]), out)
        elif name == "hotspare" and derivation.outputs[path] == "out":
            link(Path(self.hotspare).name, out)
        elif name in DEBIAN_PACKAGES:
            self._link_debian(path, DEBIAN_PACKAGES[name].split())
        elif is_directory or name != attributes["name"]:
            out.mkdir()
            self.stand_ins.add(path)
            if program := attributes.get("NIX_MAIN_PROGRAM"):
                link(f"/usr/bin/{program}" if os.path.lexists(self.debian / "usr/bin" / program) else self.stand_in, out / "bin" / program)
            for program in MORE_PROGRAMS.get(name, []):
                link(self.stand_in, out / "bin" / program)
        else:
            write(out, "")

    def _link_debian(self, path: str, packages: list[str]) -> None:
        out = self.store.host_path(path)
        link("bin", out / "sbin")
        for file in (Path(line) for name in packages for line in (self.debian / f"var/lib/dpkg/info/{name}.list").read_text().splitlines()):
            source = self.debian / file.relative_to("/")
            if file.parent.name in ("bin", "sbin"):
                link(file, out / "bin" / file.name)
            elif file.parent == Path("/usr/lib/systemd") and source.is_file():
                link(file, out / "lib/systemd" / file.name)
            elif file.is_relative_to("/usr/lib/systemd/system") and not source.is_dir() and not re.search("getty|ldconfig", str(file)):
                unit = out / file.relative_to("/usr")
                unit.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(source, unit, follow_symlinks=False)
        for program in (Path(it) for name in packages for it in ALTERNATIVES.get(name, [])):
            link(program, out / "bin" / program.name)

    def _link_all(self, packages: list[str], directory: str, into: Path) -> None:
        into.mkdir(parents=True, exist_ok=True)
        for package in packages:
            self._provide(f"{package}/{directory}")
            for file in self.store.host_path(package).glob(f"{directory}/*"):
                if file.suffix != ".wants":
                    link(f"{package}/{directory}/{file.name}", into / file.name)

    def _assemble_units(self, host: dict[str, Any], units: Path) -> None:
        shutil.copytree(self.store.host_path(host["systemd"]) / "lib/systemd/system", units, symlinks=True)
        link("multi-user.target", units / "default.target")
        self._link_all(host["systemdPackages"], "lib/systemd/system", units)
        for name, unit in host["units"].items():
            text = unit["text"] or ""
            # As on NixOS, equal units have the same store path on all hosts. The footprint monitor compares that path.
            file = f"/nix/store/{hashlib.sha256(text.encode()).hexdigest()[:32]}-unit/{name}"
            write(self.store.host_path(file), text)
            if not unit["enable"]:
                link("/dev/null", units / name)
            elif unit["overrideStrategy"] == "asDropin" or os.path.lexists(units / name):
                link(file, units / f"{name}.d/overrides.conf")
            else:
                link(file, units / name)
            self._provide(text)
            for alias in unit["aliases"]:
                link(name, units / alias)
            for key, suffix in {"wantedBy": "wants", "requiredBy": "requires", "upheldBy": "upholds"}.items():
                for other in unit[key]:
                    link(f"../{name}", units / f"{other}.{suffix}" / name)

    def _assemble_etc(self, host: dict[str, Any]) -> None:
        etc = self.store.host_path(host["etc"]) / "etc"
        # NixOS links these directories as a whole.
        linked = self.store.host_path(host["etc"]) / "linked"
        self._assemble_units(host, linked / "system")
        self._link_all(host["systemdPackages"], "lib/systemd/system-generators", linked / "system-generators")
        for name, generator in host["generators"].items():
            self._provide(generator)
            link(generator, linked / "system-generators" / name)
        for name in ("system", "system-generators"):
            link(f"{host['etc']}/linked/{name}", etc / "systemd" / name)
        self._link_all(host["dbusPackages"], "share/dbus-1/system.d", etc / "dbus-1/system.d")
        self._link_all(host["tmpfilesPackages"], "lib/tmpfiles.d", etc / "tmpfiles.d")

        for entry in host["etcEntries"]:
            target = entry["target"]
            derivation = self.derivations.get("/".join(entry["source"].split("/")[:4]))
            is_known = derivation and (derivation.text_destination is not None or derivation.package_name.endswith((".kdl", ".json")))
            if is_known and not DEBIAN_ETC.fullmatch(target):
                self._provide(entry["source"])
                link(entry["source"], etc / target)
                for suffix, key in {"mode": "mode", "uid": "user", "gid": "group"}.items() if entry["mode"] != "symlink" else ():
                    write(etc / f"{target}.{suffix}", f"{entry[key]}\n")

    def _assemble(self, description: Derivation) -> str:
        host = json.loads(description.attributes["text"])
        if host["messages"]:
            raise MachineError("\n".join([f"the evaluation of {host['name']} reports:", *host["messages"]]))
        self._learn_inputs(description)
        [system] = description.outputs
        out = self.store.host_path(system)
        self._link_all(host["systemPackages"], "bin", self.store.host_path(host["path"]) / "bin")
        self._assemble_etc(host)
        self._provide(host["activation"] + host["preSwitchChecks"])
        links = {"etc": f"{host['etc']}/etc", "sw": host["path"], "systemd": host["systemd"], "pre-switch-checks": host["preSwitchChecks"]}
        for name, target in links.items():
            link(target, out / name)
        write(out / "nixos-version", "")
        write(out / "activate", "#!/bin/bash\n" + host["activation"].replace("@out@", system), is_executable=True)
        write(out / "bin/switch-to-configuration", (MODEL / "switch.py").read_text(), is_executable=True)
        # The host's own units must configure the interfaces, which the test driver has already done.
        reset = "for link in eth1 eth2; do ip address flush dev $link; ip link set $link down; done"
        write(out / "init", f'#!/bin/sh -e\nPATH=/usr/sbin:/usr/bin\n{reset}\nexec {system}/stage-2 "$@"\n', is_executable=True)
        write(out / "stage-2", (MODEL / "init.sh").read_text(), is_executable=True)
        return system
