"""A private Nix store in which hotspare's flake is built against the model of nixpkgs in tests/nixos."""

from __future__ import annotations

import copy
import json
import os
import platform
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

from machine import MachineError

REPO = Path(__file__).resolve().parents[3]
# Nix copies the source for each evaluation, so large directories of test data are left out.
UNUSED_FILES = shutil.ignore_patterns(".*", "__pycache__", "target", "corpus", "expected")
SYSTEM = f"{platform.machine()}-linux"


def documented(name: str) -> str:
    """Returns the code block of docs/nixos.md whose first line names this file."""
    found = re.search(rf"```nix\n# {re.escape(name)}\n(.*?)```", (REPO / "docs/nixos.md").read_text(), re.DOTALL)
    if not found:
        raise MachineError(f"docs/nixos.md has no code block for {name}")
    return found[1]


def flake_tests() -> dict[Path, str]:
    """Returns the names of the flake's VM tests by scenario. It needs no Nix, and `make nix` compares it with the flake."""
    scenarios = sorted(REPO.glob("vm-tests/scenarios/*/[!.]*.py"))
    tests = [path for path in scenarios if path.with_suffix(".nix").exists() or "# lab-nixos: yes" in path.read_text().splitlines()]
    return {path: path.stem.removeprefix("nixos-") for path in tests}


class Store:
    def __init__(self, work: Path, programs: list[Path], debian: Path) -> None:
        """`programs` replace the package's compilation, and the root file system `debian` provides all other packages."""
        self.work, self.source, self.nixpkgs = work, work / "hotspare", work / "nixpkgs"
        shutil.copytree(REPO, self.source, symlinks=True, ignore=UNUSED_FILES)
        shutil.copytree(REPO / "tests/nixos/nixpkgs", self.nixpkgs)
        if real := os.environ.get("NIXPKGS_LIB"):
            self.use_real_lib(Path(real))
        mounts = ["/usr", "/bin=/usr/bin", "/lib=/usr/lib", "/lib64=/usr/lib64?"]
        mounts += [f"/debian/{path}={debian / path}" for path in ("var/lib/dpkg", "usr/lib/systemd")]
        self.mounts, self.programs = mounts, programs

    @property
    def environment(self) -> dict[str, str]:
        mounts = self.mounts + [f"/programs/{program.name}={program.resolve()}" for program in self.programs]
        settings = {
            "store": self.work,
            "experimental-features": "nix-command flakes",
            "sandbox-paths": " ".join(mounts),
            "build-users-group": "",
            "substituters": "",
            "use-registries": "false",
            "eval-cache": "false",
            "fsync-metadata": "false",
            "max-jobs": "auto",
        }
        if "NIXPKGS" in os.environ:
            # A recent Nix that is unpacked instead of installed cannot run its hook for remote builds.
            settings["build-hook"] = ""
        config = "".join(f"{key} = {value}\n" for key, value in settings.items())
        # With its default heap, the evaluator spends much of its time collecting garbage.
        return {"PATH": os.environ["PATH"], "HOME": str(self.work), "NIX_CONFIG": config, "GC_INITIAL_HEAP_SIZE": "1G"}

    def with_release(self, commit: str, installed: Path) -> Store:
        """Returns this store with the module and the package of a release, whose programs are `installed` below that root."""
        store = copy.copy(self)
        store.source = self.work / f"hotspare-{commit}"
        store.source.mkdir()
        archive = subprocess.check_output(["git", "archive", commit], cwd=REPO)
        subprocess.run(["tar", "-x", "-C", store.source, "--exclude=corpus", "--exclude=expected"], input=archive, check=True)
        store.programs = [*installed.glob("usr/bin/*"), *installed.glob("usr/lib/systemd/system-generators/*")]
        store.programs += [program for program in self.programs if program.name.startswith("lab-")]
        return store

    def use_real_lib(self, nixpkgs: Path) -> None:
        shutil.rmtree(self.nixpkgs / "lib")
        shutil.copytree(nixpkgs / "lib", self.nixpkgs / "lib", ignore=shutil.ignore_patterns("tests"))

    def use_real_databases(self) -> None:
        """Provides the database modules of $NIXPKGS as `databases.nix` in the model's `modulesPath`."""
        if "NIXPKGS" not in os.environ:
            raise MachineError("this scenario needs the modules of nixpkgs\nSet NIXPKGS to a checkout of it.")
        nixpkgs = Path(os.environ["NIXPKGS"])
        self.use_real_lib(nixpkgs)
        shutil.copy(REPO / "tests/nixos/real/databases.nix", self.nixpkgs / "nixos")
        for name in ("mysql", "postgresql", "redis"):
            shutil.copy(nixpkgs / f"nixos/modules/services/databases/{name}.nix", self.nixpkgs / f"nixos/services/databases/real-{name}.nix")

    def nix(self, *arguments: str) -> str:
        done = subprocess.run(["nix", "--offline", *arguments], env=self.environment, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise MachineError(f"nix {arguments[0]} failed:\n{done.stderr[-3000:]}")
        return done.stdout

    def flake_command(self, *arguments: str) -> str:
        return self.nix(*arguments, "--no-write-lock-file", "--override-input", "nixpkgs", f"path:{self.nixpkgs}")

    def evaluate(self, expression: str) -> Any:
        return json.loads(self.nix("eval", "--impure", "--json", "--expr", expression))

    def host_path(self, store_path: str) -> Path:
        return self.work / store_path.lstrip("/")

    def build_all(self, flake: Path, attributes: list[str]) -> list[str]:
        results = json.loads(self.flake_command("build", "--json", "--no-link", *(f"path:{flake}#{attribute}" for attribute in attributes)))
        return [path for result in results for path in result["outputs"].values()]

    def build(self, attribute: str) -> str:
        """Builds an output of hotspare's flake and returns its store path."""
        return self.build_all(self.source, [attribute])[0]

    def update_package(self) -> None:
        """Changes the source, so that later builds get a new package path, as after `nix flake update`."""
        with (self.source / "Cargo.lock").open("a") as lock:
            lock.write("\n")

    def build_test(self, name: str) -> dict[str, str]:
        """Builds the nodes of one of the flake's VM tests, and returns their systems by host name."""
        return {link.name: os.readlink(link) for link in self.host_path(self.build(f"legacyPackages.{SYSTEM}.tests.{name}")).iterdir()}

    def with_local_inputs(self, flake: str) -> str:
        """Points the text of a user's flake at this store's hotspare, and builds that with the model of nixpkgs."""
        flake = flake.replace("git+file:///srv/git/hotspare", f"path:{self.source}")
        return flake.replace("github:NixOS/nixpkgs/nixos-unstable", f"path:{self.nixpkgs}")

    def build_documented_flake(self, keys: dict[str, str], modules: list[str]) -> dict[str, str]:
        """Builds the flake of docs/nixos.md with these public keys and additional modules, and returns its systems by host name."""
        flake = self.work / "flake"
        (flake / "hosts").mkdir(parents=True, exist_ok=True)
        text = self.with_local_inputs(documented("flake.nix"))
        if "isCandidate" not in (self.source / "nixos-module/options/host.nix").read_text():  # 0.7.0 and older
            text = text.replace("config.services.hotspare.isCandidate", 'name != "witness"')
        text = text.replace('genAttrs [ "alpha" "beta" "witness" ]', "genAttrs [ " + " ".join(f'"{host}"' for host in keys) + " ]")
        imports = " ".join(f"({module})" for module in modules)
        for host, key in keys.items():
            text = text.replace(f"{host.upper()}_PUBLIC_KEY", key)
            (flake / f"hosts/{host}.nix").write_text(f'{{ nixpkgs.hostPlatform = "{SYSTEM}"; imports = [ {imports} ]; }}\n')
        (flake / "flake.nix").write_text(text)
        systems = self.build_all(flake, [f"nixosConfigurations.{host}.config.system.build.toplevel" for host in keys])
        return {system.split("-nixos-system-")[1]: system for system in systems}
