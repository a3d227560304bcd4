"""Our Debian packages on stock machines: made of the programs that the lab runs, installed by apt, and machines that reach each other by ssh."""

from __future__ import annotations

import functools
import os
import subprocess
import tempfile
from pathlib import Path

from cluster import BUILT, REPO

MADE = tempfile.TemporaryDirectory(prefix="hotspare-packages-")  # until this process ends


def built() -> Path:
    """Where the programs are that the lab runs."""
    return BUILT


@functools.cache
def build(version: str, programs: Path = BUILT) -> Path:
    """A folder with the packages of this version."""
    out = Path(MADE.name) / version
    environment = {**os.environ, "VERSION": version, "OUT": str(out), "COMPRESS": "none", "FROM": str(programs)}
    subprocess.run(["packaging/deb/build.sh"], cwd=REPO, env=environment, check=True, capture_output=True)
    return out


def install(node, folder: Path, names: str = "hotspare_*.deb") -> str:
    """As the README says it."""
    for package in folder.glob("*.deb"):
        node.copy_from_host(str(package), f"/root/{package.name}")
    said = node.succeed(f"cd; DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends ./{names}", timeout=120)
    node.succeed("rm /root/*.deb")
    return said


def logins(*nodes) -> None:
    """Root of each of them may log in to the others, by a key that all have."""
    first, *others = nodes
    first.succeed("mkdir -p -m 700 /root/.ssh; ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519; cp /root/.ssh/id_ed25519.pub /root/.ssh/authorized_keys")
    first.copy_text("/root/.ssh/config", "StrictHostKeyChecking accept-new\n")
    archive = first.succeed("sync -f /root; tar -C /root -cz .ssh | base64 -w0")
    for node in others:
        node.succeed(f"echo {archive} | base64 -d | tar -C /root -xzm; sync -f /root")
    for node in nodes:
        node.wait_for_unit("ssh.service")


def nginx_cluster(*nodes) -> Path:
    """The core package on these machines, which run, and one nginx on them, by the words of the README. The folder has all packages."""
    made, first = build("0.1.0"), nodes[0]
    logins(*nodes)
    for node in nodes:
        install(node, made)
    names = " ".join(node.name for node in nodes)
    first.succeed(f"hotspare setup {names} --address 192.0.2.100/24 --unit nginx.service", timeout=180)
    first.wait_until_succeeds("hotspare status")
    return made
