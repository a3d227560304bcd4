"""Packages as cached overlay layers, so that many package sets can share one base tree."""

from __future__ import annotations

import fcntl
import hashlib
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from cluster import LAB, STABLE, SUITE
from machine import Log
from nspawn import sh

ARCHIVES = "/var/cache/apt/archives"

# The host's apt downloads, because it knows how to reach the mirror. The tree's own apt installs.
INSTALL = """
root=$PWD/root base=$1 lists=$2
shift 2
chmod 755 .  # apt reads the keys as an unprivileged user
mkdir -p root upper work "$lists/partial"
mount -t overlay overlay -o "lowerdir=$base,upperdir=upper,workdir=work" root
host_apt() {
    apt-get -qq -o Dir::Etc::SourceList="$root/etc/apt/sources.list" -o Dir::Etc::SourceParts=/dev/null \\
        -o Dir::Etc::TrustedParts="$root/etc/apt/trusted.gpg.d" -o Dir::State="$root/var/lib/apt" -o Dir::State::Lists="$lists" \\
        -o Dir::State::status="$root/var/lib/dpkg/status" -o Dir::Cache="$root/var/cache/apt" -o Acquire::Languages=none "$@"
}
case $* in */bookworm*) older=yes; sed -i '1{p;s/trixie/bookworm/}' root/etc/apt/sources.list ;; *) older= ;; esac
host_apt update
host_apt install --download-only --reinstall --no-install-recommends "$@"
mount -t proc proc root/proc
printf '#!/bin/sh\\nexit 101\\n' > root/usr/sbin/policy-rc.d
chmod +x root/usr/sbin/policy-rc.d
env -i PATH=/usr/sbin:/usr/bin LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive chroot root \\
    sh -c 'apt-get install -qq --no-install-recommends -o Dpkg::Use-Pty=0 -o Dpkg::Options::=--force-unsafe-io /var/cache/apt/archives/*.deb' >&2
if [ "$older" ]; then
    rm root/var/cache/apt/archives/*.deb
    host_apt install --download-only --no-install-recommends $(echo "$@" | sed s,/bookworm,,g)
fi
rm -f root/usr/sbin/policy-rc.d root/var/cache/apt/*.bin
"""


def cached_layer(log: Log, key: str, description: str, build: Callable[[str], object]) -> Path:
    """Returns the layer for `key`. The first time, `build` creates it as `upper` in the directory that it is given."""
    layer = LAB / f"layer-{hashlib.sha256(key.encode()).hexdigest()[:12]}"
    if not layer.exists():
        with (LAB / "layers.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not layer.exists():
                with log.nested(f"installing {description} (once)"), tempfile.TemporaryDirectory(dir=LAB) as scratch:
                    build(scratch)
                    Path(scratch, "upper").rename(layer)
    return layer


def with_packages(log: Log, base: Path, packages: Sequence[str], earlier: Sequence[str] = ()) -> str:
    """Returns overlay lower directories for `base` with Debian's `packages` installed after `earlier`. Their .deb files stay in `ARCHIVES`.

    `NAME/bookworm` installs Debian 12's version. `ARCHIVES` then has only the files that upgrade it."""

    def install(scratch: str) -> None:
        isolated = ["unshare", "--mount", "--pid", "--fork", "--kill-child", f"--wd={scratch}"]
        sh(*isolated, "sh", "-ec", INSTALL, "sh", lower, str(LAB / f"lists-{base.name}"), *packages)

    if SUITE != STABLE:
        packages = [name.replace("postgresql-17", "postgresql-15" if SUITE == "bookworm" else "postgresql-18") for name in packages]
        packages += ["openssh-client"] * ("openssh-server" in packages)  # no longer its dependency
    lower = with_packages(log, base, earlier) if earlier else str(base)
    if not packages:
        return lower
    key = " ".join([base.name, *sorted(packages), *(f"after:{name}" for name in earlier)])
    return f"{cached_layer(log, key, ' '.join(packages), install)}:{lower}"


def conda_environment(log: Log, prefix: str, package: str) -> Path:
    """Returns a layer with conda-forge's `package` installed in `prefix`."""

    def install(scratch: str) -> None:
        places = [f"--root-prefix={scratch}/root", f"--prefix={scratch}/upper{prefix}", f"--relocate-prefix={prefix}"]
        sh("micromamba", "create", "--quiet", "--yes", "--override-channels", "--channel=conda-forge", *places, package)

    return cached_layer(log, f"conda {prefix} {package}", package, install)
