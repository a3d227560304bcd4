"""The first release, built once from its commit, and installed by hand as its README said."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from cluster import LAB, REPO
from machine import Log, MachineError

COMMIT = "8fb6170"
MADE = LAB / f"release-{COMMIT}"
PROGRAMS = "hotspare hotspare-arbiter hotspare-fence hotspare-gate hotspare-generator hotspare-heartbeat hotspare-lease hotspare-leased hotspare-probe hotspare-replicate vip-claim"


def build(log: Log) -> None:
    """What `make build && make install` made of it. Needs the history of this repository, and some minutes."""
    if MADE.exists():
        return
    with log.nested(f"building the first release, {COMMIT} (once: some minutes)"), tempfile.TemporaryDirectory(dir=LAB) as folder:
        source, made, target = Path(folder) / "source", Path(folder) / "made", Path(folder) / "target"
        source.mkdir()
        archive = subprocess.run(["git", "archive", COMMIT], cwd=REPO, capture_output=True, check=False)
        if archive.returncode != 0:
            raise MachineError(f"the history of this repository lacks {COMMIT}: git fetch --unshallow")
        subprocess.run(["tar", "-x", "-C", str(source)], input=archive.stdout, check=True)
        environment = {**os.environ, "CARGO_TARGET_DIR": str(target), "PROGRAMS": PROGRAMS, "DESTDIR": str(made), "FROM": str(target / "release")}
        bins = [word for name in PROGRAMS.split() for word in ("--bin", name)]
        subprocess.run(["cargo", "build", "--release", "--quiet", *bins], cwd=source, env=environment, check=True)
        subprocess.run(["sh", "units/install.sh"], cwd=source, env=environment, check=True)
        made.rename(MADE)


def install(node) -> None:
    shutil.copytree(MADE, node.root, symlinks=True, dirs_exist_ok=True)
