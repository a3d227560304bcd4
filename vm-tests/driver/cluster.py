"""The cluster that every scenario finds: two data nodes, an arbiter, a client. What the NixOS tests write in Nix."""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import qemu
import uml
import virtual
from machine import Log, MachineError
from nspawn import NETWORKS, Nspawn, sh
from qemu import Qemu
from uml import Uml
from virtual import Virtual

if not __debug__:
    raise SystemExit("cannot run the tests: PYTHONOPTIMIZE disables their assertions\nUnset it.")

REPO = Path(__file__).resolve().parents[2]
# Outside of the repository: it has device files, and Nix copies a whole folder for an input `path:`.
LAB = Path(os.environ.get("HOTSPARE_CACHE", "/var/cache/hotspare-lab"))
PROFILE = os.environ.get("BUILD_PROFILE", "release")  # the cargo profile of the programs under test
BUILT = Path(os.environ.get("CARGO_TARGET_DIR", REPO / "target")) / ("debug" if PROFILE == "dev" else PROFILE)
PACKAGES = (
    "systemd,systemd-sysv,dbus,udev,iproute2,iputils-ping,procps,nginx-light,netcat-openbsd,curl,nftables,less,kmod,tcpdump,strace,keepalived,jq,postgresql-client,fence-agents-ipmilan,openipmi,prometheus,prometheus-node-exporter"
)
STABLE = "trixie"
SUITE = os.environ.get("DEBIAN") or STABLE  # forky has the systemd and the message bus of NixOS
if SUITE == "bookworm":
    PACKAGES = PACKAGES.replace("fence-agents-ipmilan,", "")  # Debian 12 has only one large package with all agents
elif SUITE != STABLE:
    PACKAGES += ",dbus-broker"
UNUSED_LAYER_SECONDS = 2 * 24 * 3600  # longer than any run
# What a machine has on which somebody begins, and ssh.
STOCK = "systemd,systemd-sysv,dbus,udev,iproute2,iputils-ping,procps,nginx-light,curl,jq,apt,nftables,openssh-server,openssh-client"
NODES = ["alpha", "beta", "witness", "client"]
VIP4, VIP6 = "192.0.2.100", "2001:db8:1::100"
PROGRAMS = "hotspare hotspare-arbiter hotspare-database hotspare-fence hotspare-footprint hotspare-gate hotspare-generator hotspare-health hotspare-heartbeat hotspare-lease hotspare-leased hotspare-probe hotspare-replicate vip-claim"
LAB_PROGRAMS = ("lab-blocks", "lab-client", "lab-history", "lab-register", "lab-volume", "lab-witness")
INSTALLED_SOURCES = ("docs", "integrations", "kdl-examples", "packaging", "units", "SECURITY.md", "CHANGELOG.md")  # read by install.sh

CONFIG = """cluster "lab"
node "alpha" key="{alpha}" {{ link "192.0.2.1"; link "198.51.100.1"; }}
node "beta" key="{beta}" {{ link "192.0.2.2"; link "198.51.100.2"; }}
node "witness" key="{witness}" {{ link "192.0.2.4"; link "198.51.100.4"; }}
group "default" {{
    candidates "alpha" "beta"
{more}    unit "nginx.service"
    address "192.0.2.100/24" interface="eth1"
    address "2001:db8:1::100/64" interface="eth1"
}}
group "jobs" {{
    candidates "alpha" "beta"
}}
"""

NGINX = """server {
    listen 80 default_server;
    listen [::]:80 default_server;
    location = /who { default_type text/plain; return 200 "$hostname\\n"; }
}
"""


def uml_kernel(log: Log) -> Path:
    """Returns the overlay layer that holds user-mode Linux and its modules."""
    newer = f"{STABLE}-backports"
    return uml.kernel(log, debian(log, f"linux-source/{newer}", "the source of Linux", newer, STABLE), LAB)


def machines_of(log: Log, kernel: str, add_packages: Callable[[Path], str] = str) -> tuple[type[Virtual], str]:
    """What a virtual machine is, and the folders that its tree is made of. `kernel`: nothing for user-mode Linux; `release` or `backports`, of
    Debian, for that one's on an emulated processor, which is ten times slower."""
    packages, newer = f"{PACKAGES},{virtual.PACKAGES}", f"{SUITE}-backports"
    if not kernel:
        return Uml, f"{uml_kernel(log)}:{add_packages(debian(log, packages, 'virtual machines'))}"
    newer = "" if kernel == "release" else newer
    of_debian = qemu.PACKAGES.replace("linux-image-amd64", f"linux-image-amd64/{newer}") if newer else qemu.PACKAGES
    tree = debian(log, f"{packages},{of_debian}", f"emulated machines, with the kernel of {newer or SUITE}", newer)
    qemu.small_initrd(tree)
    return Qemu, add_packages(tree)


def mirror() -> str:
    """The mirror that this machine itself installs from. Empty if it has none, as on Ubuntu."""
    for site in sh("apt-get", "indextargets", "--format", "$(SITE)", "Created-By: Packages", "Label: Debian", check=False).splitlines():
        if site.startswith("mirror+file:"):  # Debian's cloud images name a list of mirrors
            listed = Path(site.removeprefix("mirror+file:")).read_text().splitlines()
            site = next((line.split()[0] for line in listed if "://" in line and not line.startswith("#")), "")
        if "://" in site and not site.startswith("cdrom:"):
            return site
    return ""


def apt_options() -> list[str]:
    """Returns the host's download settings as options for mmdebstrap, which ignores apt.conf."""
    lines = sh("apt-config", "dump", "--no-empty", "Acquire").splitlines()
    return [f"--aptopt={line}" for line in lines if not line.startswith(("Acquire::IndexTargets", "Acquire::Changelogs", "Acquire::Snapshots"))]


def stock(log: Log, suite: str) -> Path:
    """A Debian without anything of ours; behind its name there may be packages that a scenario needs besides. The older one has the other message bus, too, and Debian takes that if it is there."""
    suite, *more = suite.split()
    suite = suite.replace(STABLE, SUITE)
    packages = ",".join([STOCK, *more] if suite == STABLE else [STOCK, "dbus-broker", *more])
    return debian(log, packages, "stock machines", suite=suite)


def debian(log: Log, packages: str, what: str, newer: str = "", suite: str = SUITE) -> Path:
    """A Debian tree with these packages, made once and kept under .lab/. `newer`: a suite that some of them are taken from."""
    LAB.mkdir(parents=True, exist_ok=True)
    key = hashlib.sha256(f"{suite} {packages}".encode()).hexdigest()[:12]
    tree = LAB / f"tree-{key}"
    with (LAB / f"tree-{key}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # another run may be creating the same tree
        if tree.exists():
            return tree
        with log.nested(f"making a Debian {suite} tree for {what} (once)"):
            fresh = LAB / f"tree-{key}.new"
            sh("rm", "-rf", "--one-file-system", str(fresh))
            site = os.environ.get("DEBIAN_MIRROR") or mirror()  # without one, mmdebstrap uses its default
            if newer and not site:
                raise MachineError(f"cannot install from {newer}: apt knows no Debian mirror\nSet DEBIAN_MIRROR to the URL of one.")
            sources = [f"deb {site} {suite} main" for suite in (suite, newer)] if newer else site.split()
            done = subprocess.run(
                ["unshare", "--mount", "mmdebstrap", "--variant=minbase", "--dpkgopt=force-unsafe-io", *apt_options(), f"--include={packages}", "--format=directory", suite, str(fresh), *sources],
                capture_output=True, text=True, check=False,
            )
            if done.returncode != 0:
                raise MachineError(f"mmdebstrap failed:\n{done.stderr[-2000:]}")
            (fresh / "etc/dpkg/dpkg.cfg.d/99mmdebstrap").unlink(missing_ok=True)  # from now on, dpkg syncs as usual
            (fresh / "etc/apt/apt.conf.d/99mmdebstrap").unlink(missing_ok=True)
            fresh.rename(tree)
    return tree


def build(log: Log, lab_programs: tuple[str, ...] = LAB_PROGRAMS) -> None:
    """Builds hotspare and the test tools."""
    with log.nested(f"building hotspare ({PROFILE})"):
        command = ["cargo", "build", "--message-format=json-render-diagnostics", "--profile", PROFILE, "--workspace", "--bins"]
        done = subprocess.run([*command, *(f"--example={name}" for name in lab_programs)], cwd=REPO, stdout=subprocess.PIPE, text=True, check=False)
        if done.returncode != 0:
            raise MachineError("the build failed")
        messages = [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]
        programs = [Path(message["executable"]) for message in messages if message.get("executable")]
        for program in programs:
            if not program.resolve().is_relative_to(BUILT.resolve()):
                raise MachineError(f"cargo built {program}, but the lab uses {BUILT}\nUnset cargo's build.target and CARGO_BUILD_TARGET_DIR.")
        # Cargo never removes the file of a program that it no longer builds.
        if missing := set(PROGRAMS.split()) - {program.name for program in programs}:
            raise MachineError(f"cargo did not build {', '.join(sorted(missing))}\nCheck the [[bin]] sections in bins/*/Cargo.toml.")


def fingerprint(tops: list[Path]) -> str:
    """Hashes the names, modes, contents and link targets of these files, and of everything in these directories."""
    digest = hashlib.sha256()
    for top in tops:
        for path in sorted(top.rglob("*")) if top.is_dir() else [top]:
            link = os.readlink(path) if path.is_symlink() else ""
            digest.update(repr((str(path.relative_to(top.parent)), path.lstat().st_mode, link)).encode())
            digest.update(path.read_bytes() if path.is_file() else b"")
    return digest.hexdigest()[:12]


def install(lab_programs: tuple[str, ...]) -> Path:
    """Returns an overlay layer with the built programs and their support files."""
    target = BUILT
    # Keyed by content, so that a lab that is running keeps the programs it was started with.
    programs = [target / name for name in PROGRAMS.split()] + [target / "examples" / name for name in lab_programs]
    golden = REPO / "tests/golden/03-socket-and-standby/expected"
    sources = [REPO / name for name in INSTALLED_SOURCES]
    digest = fingerprint([*programs, *sources, golden, REPO / "tests/sim/jobs.txt"])
    installed = LAB / f"installed-{digest}"
    if not installed.exists():
        fresh = Path(tempfile.mkdtemp(prefix="fresh-", dir=LAB))
        fresh.chmod(0o755)
        environment = {**os.environ, "DESTDIR": str(fresh), "PREFIX": "/usr", "FROM": str(target), "COMPONENTS": ""}
        sh_env(["packaging/install.sh"], environment)
        for tool in lab_programs:
            shutil.copy2(target / "examples" / tool, fresh / "usr/bin" / tool)
        shutil.copytree(golden, fresh / "usr/share/hotspare-lab/units", symlinks=True)
        shutil.copy2(REPO / "tests/sim/jobs.txt", fresh / "usr/share/hotspare-lab/jobs.txt")
        try:
            fresh.rename(installed)
        except OSError:  # another lab was faster
            shutil.rmtree(fresh)
    os.utime(installed)
    for layer in [*LAB.glob("installed-*"), *LAB.glob("fresh-*")]:
        with contextlib.suppress(OSError):  # another run may be removing it
            if time.time() - layer.stat().st_mtime > UNUSED_LAYER_SECONDS:
                shutil.rmtree(layer.rename(layer.with_name(f"fresh-{layer.name}")))  # never leave half a layer under its name
    return installed


def sh_env(command: list[str], environment: dict[str, str]) -> None:
    done = subprocess.run(command, cwd=REPO, env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise MachineError(f"{' '.join(command)}: {done.stderr.strip()}")


class Cluster:
    """Fresh machines for one scenario."""

    def __init__(
        self, tree: Path, installed: Path, log: Log, more: str = "", peer: dict[str, str] | None = None, machines: tuple[str, ...] = (), kernel: str = "", suite: str = "", spares: tuple[str, ...] = (),
        add_packages: Callable[[Path], str] = str,
    ) -> None:
        """`peer`: not hotspare but another program, its files by node and path; nginx runs everywhere then. `machines` are virtual
        machines, with this `kernel` ([`machines_of`]), the others containers. `suite`: the nodes are stock machines of that Debian.
        `spares` are further machines with hotspare installed but not configured."""
        self.log, self.peer = log, peer
        plain = str(stock(log, suite)) if suite else ""
        self.work = Path(tempfile.mkdtemp(prefix="run-", dir=LAB))
        sh("mount", "-t", "tmpfs", "-o", f"size={10 if machines else 4}g", "tmpfs", str(self.work))
        numbers = {name: number for number, name in enumerate([*sorted(NODES), *spares], 1)}
        # alpha 1, beta 2, client 3, witness 4: sorted, as the NixOS driver numbers them.
        hosts = "".join(f"{NETWORKS[1][0]}.{number} {name}\n" for name, number in numbers.items())
        hosts += f"{VIP4} vip\n{VIP6} vip6\n"
        booted, theirs = machines_of(log, kernel, add_packages) if machines else (Nspawn, str(tree))

        def machine(name: str) -> Nspawn:
            if plain and name != "client":
                if name in machines:
                    return uml.StockUml(name, numbers[name], f"{uml_kernel(log)}:{plain}", self.work, log, hosts)
                return Nspawn(name, numbers[name], plain, self.work, log, hosts)
            kind, folders = (booted, theirs) if name in machines else (Nspawn, tree)
            return kind(name, numbers[name], f"{installed}:{folders}", self.work, log, hosts)

        self.machines = {name: machine(name) for name in [*NODES, *spares]}
        if plain:
            self.without_nginx(self.machines["client"])
            self.disable(self.machines["client"], "keepalived.service")
            self.disable(self.machines["witness"], "nginx.service")
            for name in ("alpha", "beta"):
                self._site(self.machines[name])
            return
        self._configure(more)

    def _configure(self, more: str) -> None:
        keys = {}
        for name in ("alpha", "beta", "witness"):
            out = self.machines[name].root / "etc/hotspare/node.key"
            binary = self.machines[name].root / "usr/bin/hotspare"
            keys[name] = sh(str(binary), "keygen", "--out", str(out)).strip()
        text = CONFIG.format(more=more, **keys)
        for name, machine in self.machines.items():
            for unit in ("openipmi.service", "prometheus.service", "prometheus-node-exporter.service"):
                self.disable(machine, unit)  # a scenario starts them itself
            if name == "client" or (self.peer is not None and name == "witness"):
                self.disable(machine, "keepalived.service")
                continue
            if self.peer is not None:
                (machine.root / "etc/keepalived").mkdir(exist_ok=True)
                (machine.root / "etc/keepalived/keepalived.conf").write_text(self.peer[name])
                self._site(machine)
                continue
            self.disable(machine, "keepalived.service")
            sh("systemd-sysusers", f"--root={machine.root}")
            if name not in NODES:
                self.without_nginx(machine)
                continue
            (machine.root / "etc/hotspare/cluster.kdl").write_text(text)
            self.enable(machine, "hotspare-arbiter.service", "hotspare-heartbeat.service")
            if name == "witness":
                self.without_nginx(machine)
                continue
            self.enable(machine, "hotspare-leased.service", "hotspare-footprint.service")
            self._site(machine)
        if self.peer is not None:
            self.without_nginx(self.machines["witness"])
        self.without_nginx(self.machines["client"])

    @staticmethod
    def _site(machine: Nspawn) -> None:
        site = machine.root / "etc/nginx/sites-enabled/default"
        site.unlink(missing_ok=True)
        site.write_text(NGINX)  # nginx.service stays enabled in multi-user.target, as its package left it

    @staticmethod
    def enable(machine: Nspawn, *units: str) -> None:
        wants = machine.root / "etc/systemd/system/multi-user.target.wants"
        wants.mkdir(parents=True, exist_ok=True)
        for unit in units:
            link = wants / unit
            if not link.is_symlink():
                link.symlink_to(f"/usr/lib/systemd/system/{unit}")

    @staticmethod
    def without_nginx(machine: Nspawn) -> None:
        (machine.root / "etc/systemd/system/multi-user.target.wants/nginx.service").unlink(missing_ok=True)

    @staticmethod
    def disable(machine: Nspawn, unit: str) -> None:
        (machine.root / "etc/systemd/system" / unit).symlink_to("/dev/null")

    def release(self) -> None:
        for machine in self.machines.values():
            machine.release()
        for vlan in NETWORKS:  # what a scenario played itself, a power switch or a router, is not there for the next one
            sh("ip", "addr", "flush", "dev", f"br{vlan}", "scope", "global")
        sh("umount", "-l", str(self.work), check=False)
        shutil.rmtree(self.work, ignore_errors=True)
