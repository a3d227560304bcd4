# 64 (or MANY) nodes and as many groups, each with three candidates, an address and a service: how long until all run, what a node uses at rest, and how long the
# groups are out that a dead node led. Fails if a group moves at rest, runs twice or doesn't come back.
import json
import os
import re
import time
from pathlib import Path

from machine import until
from nspawn import NETWORKS, Nspawn, sh

NODES, VOTERS, REST = int(os.environ.get("MANY") or 64), 5, 10
SERVICE = "[Service]\nExecStart=sleep infinity\n"
names = [f"n{number:02}" for number in range(1, NODES + 1)]
work = alpha.root.parent.parent


class Node(Nspawn):
    def _wire(self) -> None:
        """Lets the machine answer ARP before it boots. This host would otherwise copy each request for it to every port."""
        if not Path("/run/netns", self.name).exists():
            super()._wire()


def nth(number: int) -> str:
    return names[number % NODES]


def configuration(keys: dict[str, str]) -> str:
    text = 'cluster "many"\n'
    for number, name in enumerate(names, 1):
        links = " ".join(f'link "{net}.{number}";' for net, _ in NETWORKS.values())
        text += f'node "{name}" key="{keys[name]}" {{ {links} }}\n'
    text += "voters " + " ".join(f'"{name}"' for name in names[:VOTERS]) + "\n"
    for number in range(NODES):
        candidates = " ".join(f'"{nth(number + step)}"' for step in (0, 1, 2))
        text += f'group "g{number}" {{ candidates {candidates}; unit "s{number}.service"; address "192.0.2.{100 + number}/24" interface="eth1"; }}\n'
    return text


def has(machine: Nspawn) -> set[int]:
    """Returns the groups whose address is there. Running `ip` for each machine would keep a core busy."""
    routes = Path(f"/proc/{machine.leader}/net/fib_trie").read_text()
    return {int(number) for number in re.findall(r"192\.0\.2\.1(\d\d)\s+/32 host LOCAL", routes)}


def await_boot(machine: Nspawn) -> None:
    """Waits for the start check, which is the last step of a boot."""
    gates = Path(f"/proc/{machine.leader}/root/run/hotspare-gate")
    assert until(lambda: next(gates.glob("*.checked"), None), 60), f"{machine.name} did not finish its boot"


def apply_priorities(machine: Nspawn) -> None:
    """Makes the units' `Nice=` count among all machines. The scheduler's autogroups would limit it to each unit."""
    for daemon in ("leased", "arbiter"):
        for processes in machine.cgroup.rglob(f"hotspare-{daemon}.service/cgroup.procs"):
            for pid in processes.read_text().split():
                if (group := Path(f"/proc/{pid}/autogroup")).exists():
                    group.write_text(str(os.getpriority(os.PRIO_PROCESS, int(pid))))


def led() -> dict[int, str]:
    """Which group runs where. One machine is looked at after the other: what has moved meanwhile is not on the first any more."""
    found: dict[int, Nspawn] = {}
    for machine in [machine for machine in many if machine.process]:
        for number in has(machine):
            twice = number in found and number in has(found[number])
            assert not twice, f"g{number} is on {found[number].name} and on {machine.name}"
            found[number] = machine
    return {number: machine.name for number, machine in found.items()}


def all_led(within: float) -> None:
    deadline = time.monotonic() + within
    while missing := set(range(NODES)) - set(led()):
        assert time.monotonic() < deadline, f"these groups run nowhere after {within} s: {sorted(missing)}"
        time.sleep(0.1)


def used(machine: Nspawn) -> tuple[int, int, int]:
    """Microseconds of processor time and bytes of memory of all our daemons there, and bytes sent."""
    slices = [path for path in machine.cgroup.rglob("hotspare.slice")]
    cpu = sum(int((path / "cpu.stat").read_text().split()[1]) for path in slices)
    processes = [pid for path in slices for procs in path.rglob("cgroup.procs") for pid in procs.read_text().split()]
    memory = 0
    for pid in processes:
        with open(f"/proc/{pid}/smaps_rollup") as lines:
            memory += sum(int(line.split()[1]) for line in lines if line.startswith("Private")) * 1024
    sent = json.loads(sh("ip", "-n", machine.name, "-s", "-j", "link"))
    return cpu, memory, sum(link["stats64"]["tx"]["bytes"] for link in sent if link["ifname"].startswith("eth"))


many = [Node(name, number, alpha.tree, work, log, "") for number, name in enumerate(names, 1)]
try:
    keygen = str(alpha.root / "usr/bin/hotspare")
    keys = {machine.name: sh(keygen, "keygen", "--out", str(machine.root / "etc/hotspare/node.key")).strip() for machine in many}
    text = configuration(keys)
    for machine in many:
        machine._wire()
        sh("systemd-sysusers", f"--root={machine.root}")
        (machine.root / "etc/hotspare/cluster.kdl").write_text(text)
        etc = machine.root / "etc/systemd/system"
        for other in ("openipmi", "prometheus", "prometheus-node-exporter", "keepalived", "nginx"):
            (etc / f"{other}.service").symlink_to("/dev/null")
        for number in range(NODES):
            (etc / f"s{number}.service").write_text(SERVICE)
        wants = etc / "multi-user.target.wants"
        wants.mkdir(exist_ok=True)
        for unit in ("hotspare-heartbeat", "hotspare-leased", *(["hotspare-arbiter"] if machine.name in names[:VOTERS] else [])):
            (wants / f"{unit}.service").symlink_to(f"/usr/lib/systemd/system/{unit}.service")
    began = time.monotonic()
    # Real machines do not share their processors, so only one boots at a time.
    for number, machine in enumerate(many):
        machine.start()
        await_boot(machine)
        apply_priorities(machine)
        if number % 16 == 15:
            log.info(f"{number + 1} machines have started")
    all_led(60)
    log.info(f"{NODES} machines booted and {NODES} groups ran after {time.monotonic() - began:.0f} s")
    time.sleep(REST / 2)
    placement = led()
    began = time.monotonic()
    before = {machine.name: used(machine) for machine in many}
    time.sleep(REST)
    rest = time.monotonic() - began
    after = {machine.name: used(machine) for machine in many}
    for what, some in (("a voter", names[:VOTERS]), ("another node", names[VOTERS:])):
        cpu = sum(after[name][0] - before[name][0] for name in some) / len(some) / rest / 1e4
        sent = sum(after[name][2] - before[name][2] for name in some) / len(some) / rest / 1e3
        memory = sum(after[name][1] for name in some) / len(some) / 1e6
        log.info(f"at rest {what} uses {cpu:.1f} % of a core and {memory:.0f} MB, and sends {sent:.0f} kB a second")
    assert led() == placement, "a group has moved or stopped at rest"
    for many_die in (1, 8):
        victims = [machine for machine in many[VOTERS + 1 :: 7] if machine.process][:many_die]
        groups = [number for number, name in led().items() if name in {victim.name for victim in victims}]
        began = time.monotonic()
        for victim in victims:
            victim.freeze()  # all at the same moment
        for victim in victims:
            victim.crash()
        all_led(30)
        log.info(f"{len(victims)} of {NODES} nodes lost their power: {len(groups)} groups ran elsewhere after {time.monotonic() - began:.1f} s")
finally:
    for machine in many:
        if machine.process:
            machine.freeze()  # or the others would take over
    for machine in many:
        machine.release()
