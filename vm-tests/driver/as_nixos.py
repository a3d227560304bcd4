"""Machines as NixOS lays them out: what the module writes, on a Debian that has the toolkit where NixOS would have it."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

from machine import MachineError

CHECK = Path(__file__).parents[2] / "tests/nixos/check"
STORE = "nix/store/00000000000000000000000000000000-"
SYSTEM = "etc/systemd/system"


def evaluated(name: str, folder: Path) -> Path:
    """The files of each machine of the NixOS test `name`, in `folder`/MACHINE, in the form of tests/nixos/golden."""
    done = subprocess.run([sys.executable, str(CHECK), "--machines", name, str(folder)], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise MachineError(f"the NixOS test {name} does not evaluate:\n{done.stdout}{done.stderr}")
    return folder


def lay_out(machine, files: Path) -> None:
    """Configuration, key and units of the module in place of those of the lab, anew at each boot, as NixOS does it. What `files` has read-only
    is in the store."""
    machine.activate = lambda: activate(machine.root, files)
    machine.read_only.append(f"/{SYSTEM}")


def activate(root: Path, files: Path) -> None:
    packages = {"hotspare"}
    for file in sorted(path for path in files.rglob("*") if path.is_file()):
        name, text = str(file.relative_to(files)), file.read_text()
        unit = Path(name).name
        if Path(name).parent == Path(SYSTEM) and (root / "usr/lib/systemd/system" / unit).exists():
            (root / name).unlink(missing_ok=True)  # the lab masks what it does not need
            name = f"{SYSTEM}/{unit}.d/overrides.conf"  # asDropinIfExists
        packages.update(re.findall(rf"/{STORE}([\w-]+)/", text))
        target = root / name
        target.parent.mkdir(parents=True, exist_ok=True)
        target.unlink(missing_ok=True)
        if text.startswith("-> "):
            target.symlink_to(text.removeprefix("-> ").replace("../", "/usr/lib/systemd/system/"))
        elif file.stat().st_mode & 0o200 or name.startswith(SYSTEM):
            target.write_text(text)
            target.chmod(0o600 if name.endswith(".key") else 0o644)
        else:
            stored = f"{STORE}{unit}"
            (root / stored).parent.mkdir(parents=True, exist_ok=True)
            (root / stored).write_text(text)
            target.symlink_to(f"/{stored}")
    for package in packages:
        for folder in ("bin", "lib", "sbin", "share"):
            link = root / f"{STORE}{package}/{folder}"
            link.parent.mkdir(parents=True, exist_ok=True)
            if not link.is_symlink():
                link.symlink_to(f"/usr/{folder}")
    # In the lab nginx is enabled, as its package left it; what the module makes of a service is wanted by nobody.
    (root / SYSTEM / "multi-user.target.wants/nginx.service").unlink(missing_ok=True)
