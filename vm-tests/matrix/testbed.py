"""Boots stock Debian machines and follows a guide on them."""

from __future__ import annotations

import re
import shutil
import socket
import tempfile
from pathlib import Path
from typing import BinaryIO

import cluster
import layers
import packages
from fixtures import untidy
from machine import Log, MachineError
from nspawn import NETWORKS, Nspawn, sh
from uml import StockUml

from . import workload
from .guide import Guide, Step, group_words
from .workload import CANDIDATES, VOTERS

BASE = "systemd,systemd-sysv,dbus,udev,kmod,iproute2,iputils-ping,procps,curl,apt,nftables,e2fsprogs,rsync,openssh-server,openssh-client,python3-minimal"
# One allocates its account upwards from 100, and the other downwards from 999. Every later account thus has another id on beta.
EARLIER_PACKAGES = {"beta": ["tcpdump", "dnsmasq-base"]}
NUMBERS = {"alpha": 1, "beta": 2, "witness": 3, "client": 4, "web1": 11, "web2": 12, "web3": 13, "storage": 14}
CONFIG = "/etc/hotspare/cluster.kdl"
HOTSPARE_DEBS = "/var/cache/hotspare-debs"
CLIENTS = "/usr/local/lib/clients"
AGENT_UNIT = """[Unit]
Description=Test oracle agent
DefaultDependencies=no
IgnoreOnIsolate=yes
[Service]
ExecStart=python3 -IS /usr/local/lib/oracle-agent.py {endpoints}
Environment=HOME=/root
"""


class Container(Nspawn):
    ENDPOINTS = ("/var/lib/oracle-0", "/var/lib/oracle-1")

    def wait_booted(self) -> None:
        untidy.wait_booted(self)

    def connect_agent(self, channel: int) -> socket.socket:
        connection = socket.socket(socket.AF_UNIX)
        connection.connect(f"{self.root}{self.ENDPOINTS[channel]}")
        return connection


class VirtualMachine(StockUml):
    ENDPOINTS = ("/dev/ttyS1", "/dev/ttyS2")

    def _launch(self, command: list[str], console: BinaryIO, pass_fds: tuple[int, ...] = ()) -> None:
        pairs = [socket.socketpair() for _ in self.ENDPOINTS]
        guest_ends = [guest.fileno() for _, guest in pairs]
        ports = [f"ssl{number}=fd:{fd}" for number, fd in enumerate(guest_ends, 1)]
        super()._launch([*command, *ports], console, (*pass_fds, *guest_ends))
        self.channels = [host for host, _ in pairs]
        for _, guest in pairs:
            guest.close()

    def connect_agent(self, channel: int) -> socket.socket:
        return self.channels[channel].dup()


Node = Container | VirtualMachine


def images(name: str, log: Log) -> dict[str, str]:
    """Returns the overlay lower directories of each machine of a workload, and builds those that are missing."""
    spec, guide = workload.load(name), Guide(name)
    wanted: dict[str, list[str]] = {machine: [] for machine in (*VOTERS, "client")}
    wanted |= guide.packages
    for machine, extra in spec.test_packages.items():
        wanted.setdefault(machine, []).extend(extra.split())
    base = cluster.debian(log, BASE, "the workload matrix")
    trees = {machine: layers.with_packages(log, base, names, EARLIER_PACKAGES.get(machine, ())) for machine, names in wanted.items()}
    for machine, prefix, package in guide.conda_packages:
        trees[machine] = f"{layers.conda_environment(log, prefix, package)}:{trees[machine]}"
    modules = f"{spec.kernel_modules(log)}:" if spec.kernel_modules else ""
    return trees | {machine: f"{modules}{cluster.uml_kernel(log)}:{trees[machine]}" for machine in spec.kernels}


class Testbed:
    def __init__(self, name: str, log: Log) -> None:
        self.workload, self.guide, self.log = workload.load(name), Guide(name), log
        # These allow many failovers in a row on a busy host.
        self.settings = '    hold-down "1s"\n    moves-per-hour 0\n'
        own_budget = re.search(r'outage-budget "(\d+)s"', self.guide.example.read_text())
        self.outage_budget = int(own_budget[1]) if own_budget else 10 if self.workload.kernels else 3
        self.needs_preconfiguration = bool(self.workload.kernels) and not own_budget
        if self.workload.default_budget:
            self.outage_budget = 2
        elif not own_budget:
            self.settings = f'    outage-budget "{self.outage_budget}s"\n{self.settings}'
        self.work = Path(tempfile.mkdtemp(prefix="run-", dir=cluster.LAB))
        sh("mount", "-t", "tmpfs", "-o", "size=10g", "tmpfs", str(self.work))
        self.machines = {machine: self._create(machine, tree) for machine, tree in images(name, log).items()}

    def __getitem__(self, name: str) -> Node:
        return self.machines[name]

    def _create(self, name: str, tree: str) -> Node:
        hosts = "".join(f"{NETWORKS[1][0]}.{number} {host}\n" for host, number in NUMBERS.items())
        kind = VirtualMachine if name in self.workload.kernels else Container
        machine = kind(name, NUMBERS[name], tree, self.work, self.log, hosts)
        machine.PAUSE = 0.5
        if isinstance(machine, VirtualMachine):
            machine.data_mb = self.workload.disk_mb
        files = {"/etc/resolv.conf": "", "/etc/systemd/system/oracle-agent.service": AGENT_UNIT.format(endpoints=" ".join(machine.ENDPOINTS))}
        for path, text in (files | self.workload.test_files if name in CANDIDATES else files).items():
            target = machine.root / path.lstrip("/")
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_text(text)
        machine.copy_from_host(str(Path(__file__).with_name("agent.py")), "/usr/local/lib/oracle-agent.py")
        shutil.copytree(Path(__file__).with_name("clients"), f"{machine.root}{CLIENTS}")
        for key in machine.root.glob("etc/ssh/ssh_host_*"):  # those of the base tree are the same on every machine
            key.unlink()
        sh("chroot", str(machine.root), "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "/etc/ssh/ssh_host_ed25519_key")
        sh("systemctl", f"--root={machine.root}", "add-wants", "sysinit.target", "oracle-agent.service")
        untidy.add_boot_jobs(machine)
        return machine

    def set_up(self, debs: Path) -> None:
        """Installs hotspare's packages, boots the machines and follows the guide."""
        components = ["hotspare", "hotspare-monitor"]
        if "volume" in group_words(self.guide.example.read_text()):
            components.append("hotspare-volumes")
        if "adapter=" in self.guide.example.read_text():
            components.append("hotspare-databases")
        if "shared" in group_words(self.guide.example.read_text()):
            components.append("hotspare-fence")
        for name in self.workload.nodes:
            for component in components:
                self[name].copy_from_host(str(next(debs.glob(f"{component}_*.deb"))), f"{HOTSPARE_DEBS}/{component}.deb")
            sh("chroot", str(self[name].root), "sh", "-c", f"dpkg -i {HOTSPARE_DEBS}/*.deb")
        for machine in self.machines.values():
            machine.start()
        for machine in self.machines.values():
            untidy.wait_booted(machine)
        self.log.info("booted")
        packages.logins(*(self[name] for name in self.workload.nodes))
        if self.workload.before_guide:
            self.workload.before_guide(self)
        for step in self.guide.steps:
            if self.workload.before_setup and step.text.startswith("hotspare setup"):
                self.workload.before_setup(self)
            if self.needs_preconfiguration and step.text.startswith("hotspare setup"):
                self._preconfigure()
            for name in step.machines:
                self._follow(step, self[name])
        if "moves-per-hour" not in (config := self["alpha"].succeed(f"cat {CONFIG}")):
            self._write_config(config)  # the guide needs no edit of the configuration
            self["alpha"].succeed("hotspare push --yes", timeout=120)
        self._compare_with_example()
        self._add_comments()
        if self.workload.after_guide:
            self.workload.after_guide(self)
        for name in self.workload.kernels:
            self[name].succeed("sync")

    def push(self, config: str) -> None:
        self["alpha"].copy_text(CONFIG, config)
        self["alpha"].succeed("hotspare push --yes", timeout=120)
        self._add_comments()

    def _add_comments(self) -> None:
        for name in self.workload.nodes:
            untidy.add_comment(self[name])

    def _follow(self, step: Step, machine: Node) -> None:
        if step.file:
            machine.succeed(f"mkdir -p {Path(step.file).parent}")
            machine.copy_text(step.file, step.text)
        elif step.language == "kdl":
            nodes = machine.succeed(f"cat {CONFIG}").partition('group "')[0]
            self._write_config(nodes + step.text)
        else:
            variables = self.workload.client_environment if machine.name == "client" else ""
            self.log.line(machine.succeed(f"export {variables}\n{step.text}" if variables else step.text, timeout=400))

    def _write_config(self, config: str) -> None:
        self["alpha"].copy_text(CONFIG, self._with_settings(config))

    def _with_settings(self, config: str) -> str:
        return config.replace("    candidates ", self.settings + "    candidates ")

    def _preconfigure(self) -> None:
        """Leaves a configuration for `hotspare setup` to adopt, because its default outage budget is too short for user-mode Linux."""
        example = self.guide.example.read_text()
        example = re.sub(r"(?ms)^    volume .*?^    }\n", "", example)  # `setup --data` takes a configured volume to exist already
        self["alpha"].succeed("mkdir -p /etc/hotspare")
        self._write_config(re.sub(r'link "192\.0\.2\.(\d+)";', rf'\g<0> link "{NETWORKS[2][0]}.\1";', example))

    def _compare_with_example(self) -> None:
        config = self["alpha"].succeed(f"cat {CONFIG}")
        if sorted(group_words(config)) != sorted(group_words(self._with_settings(self.guide.example.read_text()))):
            raise MachineError(f"the guide produced a group that differs from {self.guide.example.name}:\n{config}")

    def save_journals(self, directory: Path) -> None:
        for name, machine in self.machines.items():
            text = machine.console.read_text(errors="replace")[-4000:] if machine.console.exists() else ""
            if machine.process and machine.process.poll() is None:
                machine.thaw()
                text += machine.run("set +e; journalctl -o short-precise -n 5000; tail -v -n 200 /var/log/postgresql/*.log 2>/dev/null; systemctl list-jobs; hotspare status -v", 60)[1]
            (directory / f"{name}.log").write_text(text)

    def release(self) -> None:
        for machine in self.machines.values():
            machine.release()
        sh("umount", "-l", str(self.work), check=False)
        shutil.rmtree(self.work, ignore_errors=True)
