"""A release, built once from its commit."""

from __future__ import annotations

import os
import subprocess
import tempfile
from pathlib import Path

from cluster import LAB, REPO
from machine import Log, MachineError

PROGRAMS = "hotspare hotspare-arbiter hotspare-fence hotspare-gate hotspare-generator hotspare-heartbeat hotspare-lease hotspare-leased hotspare-probe hotspare-replicate vip-claim"


def made(commit: str) -> Path:
    return LAB / f"release-{commit}"


def build(log: Log, commit: str) -> None:
    """What `make build && make install` made of it. Needs the history of this repository, and some minutes."""
    if made(commit).exists():
        return
    with log.nested(f"building release {commit} (once: some minutes)"), tempfile.TemporaryDirectory(dir=LAB) as folder:
        source, fresh, target = Path(folder) / "source", Path(folder) / "made", Path(folder) / "target"
        source.mkdir()
        archive = subprocess.run(["git", "archive", commit], cwd=REPO, capture_output=True, check=False)
        if archive.returncode != 0:
            raise MachineError(f"the history of this repository lacks {commit}: git fetch --unshallow")
        subprocess.run(["tar", "-x", "-C", str(source)], input=archive.stdout, check=True)
        environment = {**os.environ, "CARGO_TARGET_DIR": str(target), "PROGRAMS": PROGRAMS, "DESTDIR": str(fresh), "PREFIX": "/usr", "COMPONENTS": "", "FROM": str(target / "release")}
        script, bins = "packaging/install.sh", ["--bins"]
        if not (source / script).exists():  # the first two releases
            script, bins = "units/install.sh", [word for name in PROGRAMS.split() for word in ("--bin", name)]
        subprocess.run(["cargo", "build", "--release", "--quiet", *bins], cwd=source, env=environment, check=True)
        subprocess.run(["sh", script], cwd=source, env=environment, check=True)
        fresh.rename(made(commit))


def current(node) -> Path:
    """Returns the installed files of the version under test."""
    return Path(node.tree.split(":")[0])


def replace_files(node, files: Path) -> None:
    """Installs `files` as a package manager does: a running program keeps its old file."""
    subprocess.run(["cp", "-a", "--remove-destination", f"{files}/.", str(node.root)], check=True)


def remove_files(node, files: Path) -> None:
    """Uninstalls `files`, so that a release which is installed next finds no program or unit of a later version."""
    for path in files.rglob("*"):
        if not path.is_dir():
            (node.root / path.relative_to(files)).unlink()
