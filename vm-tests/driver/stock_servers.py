"""Takes servers through the same faults, as separate groups of one cluster, and records a result for each server and step."""

from __future__ import annotations

import json
import shlex
import shutil
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import packages
import service_faults
import untidy
from cluster import BUILT, Cluster
from data_site import DEVICE_FILES
from machine import Log, MachineError, RequestedAssertionFailed
from nspawn import Nspawn, sh

SETUP = "hotspare setup alpha beta witness --witness witness --outage-budget 5s --yes"
OUTPUT = BUILT.parent / "stock-servers"
TAKEOVER_TIMEOUT = 45
RECOVERY_TIMEOUT = 85  # a node on which a service has failed can back off for a minute
WARNING_TIMEOUT = 15


@dataclass(frozen=True)
class Server:
    package: str
    unit: str
    data: str
    client: str
    """A command that succeeds if the server at `$HOST` answers."""
    configure: str = ""
    """Commands to run in /etc, because many packages serve only localhost as installed."""
    has_daemon: bool = True
    """False if systemd starts a process for each connection, which leaves nothing to crash or hang between requests."""

    @property
    def service(self) -> str:
        return self.unit.replace(".socket", ".service")

    @property
    def name(self) -> str:
        """The prefix of its units."""
        return self.unit.partition(".")[0].partition("@")[0]

    @property
    def group(self) -> str:
        return self.name.partition("-")[0]


class Batch:
    """The witness is also the client. Each check returns a description of what is wrong, or an empty string."""

    def __init__(self, lab: Cluster, servers: list[Server]) -> None:
        self.log = lab.log
        self.candidates = [lab.machines["alpha"], lab.machines["beta"]]
        self.witness = lab.machines["witness"]
        self.nodes = [*self.candidates, self.witness]
        self.servers = list(servers)
        self.addresses = {server: f"192.0.2.{number}" for number, server in enumerate(servers, 100)}
        self.results = {server.package: dict.fromkeys(STEPS, "not run") for server in servers}
        self.step = ""
        self.written: dict[Server, str] = {}
        self.statuses: dict[str, Any] = {}

    def boot(self, installed: list[Server]) -> None:
        """Starts three machines without a cluster. The servers of this batch run on both candidates."""
        for node in self.nodes:
            wanted = self.servers if node in self.candidates else []
            shutil.rmtree(node.root / "etc/hotspare")
            for name in ("hotspare", "nginx", *(server.name for server in installed if server not in wanted)):
                for link in [*node.root.glob(f"etc/systemd/system/*.wants/{name}*"), *node.root.glob(f"etc/rc?.d/S??{name}")]:
                    link.unlink()
            for path, text in (DEVICE_FILES | {"etc/resolv.conf": ""}).items():
                (node.root / path).parent.mkdir(parents=True, exist_ok=True)
                (node.root / path).write_text(text)

            for server in wanted:
                sh("chroot", str(node.root), "sh", "-ec", f"cd /etc\n{server.configure}\nsystemctl enable {server.unit}")
                original = self.candidates[0].root / "etc" / server.name
                if node is not self.candidates[0] and original.is_dir():  # generated keys must be the same
                    sh("cp", "-a", str(original), str(node.root / "etc"))
                if server.data:  # overlayfs cannot rename a directory of a lower layer
                    sh("chroot", str(node.root), "sh", "-ec", '[ -d $0 ] || exit 0; cp -a $0 $0.up; rm -r $0; mv $0.up $0', server.data)
            untidy.add_boot_jobs(node)
            node.start()

        for node in self.nodes:
            untidy.wait_booted(node)
        packages.logins(*self.nodes)

    def fail(self, server: Server, problem: str) -> None:
        self.results[server.package][self.step] = "FAILED"
        self.log.info(f"FAILED {server.package}: {problem.strip()}")

    def expect(self, servers: Iterable[Server], check: Callable[[Server], str], timeout: float, refresh: Callable[[], None] = lambda: None) -> list[Server]:
        """Polls the servers in parallel, and returns those that pass the check in time. The others fail the step."""
        started = time.monotonic()
        problems = dict.fromkeys(servers, "not checked")
        while (pending := [server for server in problems if problems[server]]) and time.monotonic() - started < timeout:
            refresh()
            with ThreadPoolExecutor(len(pending)) as pool:
                problems.update(zip(pending, pool.map(check, pending), strict=True))
            if any(problems.values()):
                time.sleep(1)

        for server in pending:
            self.fail(server, f"after {timeout:.0f} s, {problems[server]}")
        return [server for server in problems if not problems[server]]

    def holders(self, server: Server) -> list[Nspawn]:
        """Returns the nodes that have the server's address, without asking hotspare."""
        return [node for node in self.candidates if node.is_up() and node.succeed(f"ip -o address show to {self.addresses[server]}")]

    def primaries(self) -> dict[Server, Nspawn]:
        found = {server: node for server in self.servers for node in self.holders(server)}
        for server in self.servers:
            if server not in found:
                self.fail(server, "no node has its address")
        return found

    def check_client(self, server: Server, host: str = "") -> str:
        status, output = self.witness.execute(f"HOST={host or self.addresses[server]} timeout 2 bash -c {shlex.quote(server.client)}")
        return f"the client exits with status {status}: {output[-200:]}" if status else ""

    def check_moved(self, server: Server, old: Nspawn) -> str:
        stayed = old in self.holders(server)
        problem = self.check_client(server)
        return f"it is still on {old.name}" if stayed else problem

    def read_statuses(self) -> None:
        for node in self.nodes:
            status, output = node.execute("hotspare status --json 2>/dev/null", timeout=30)
            report = json.loads(output) if status == 0 else {}
            self.statuses[node.name] = report[0] if report and isinstance(report, list) else report or {}

    def check_ok(self, server: Server, nodes: Iterable[Nspawn] = ()) -> str:
        for node in nodes or self.nodes:
            answer = next((it for it in self.statuses[node.name].get("answers", []) if it["group"] == server.group), None)
            if not answer:
                return f"{node.name} has no status for it"
            if answer["grade"] != "protected":
                return f"{node.name} reports {answer['word']} {answer['what']}: {answer['why']}"
        return ""

    def check_quiet(self, server: Server) -> str:
        """A warning counts against the servers that it names, or else against all."""
        for node, report in self.statuses.items():
            for note in report.get("notes", ["no status"]):
                if "waited for a CPU" in note:  # a container sees the load of the whole host
                    continue
                if server.group in note or not any(other.group in note for other in self.addresses):
                    return f"{node} reports: {note}"
        return ""

    def verify_data(self, server: Server, node: Nspawn) -> None:
        """Reads the file that the previous step wrote to the data directory, and rewrites it."""
        if not server.data:
            return
        path = f"{server.data}/.last-step"
        if server in self.written and (found := node.execute(f"cat {path}")[1]) != self.written[server]:
            self.fail(server, f"{node.name} has lost a write: {found}")
        node.copy_text(path, self.step)
        self.written[server] = self.step

    def expect_healthy(self) -> None:
        healthy = self.expect(self.servers, lambda server: self.check_client(server) or self.check_ok(server), RECOVERY_TIMEOUT, self.read_statuses)
        self.expect(filter(self.check_quiet, healthy), self.check_quiet, WARNING_TIMEOUT, self.read_statuses)
        for server in healthy:
            active = [node for node in self.candidates if node.execute(f"systemctl is-active {server.unit} {server.service}")[0] == 0]
            if len(active) == 1:
                self.verify_data(server, active[0])
            else:
                self.fail(server, f"it is active on {len(active)} nodes")

    def set_up(self) -> None:
        alpha = self.candidates[0]
        self.servers = self.expect(self.servers, lambda server: self.check_client(server, "192.0.2.1"), WARNING_TIMEOUT)
        for server in list(self.servers):
            self.verify_data(server, alpha)
            command = f"{SETUP} --group {server.group} --unit {server.unit} --address {self.addresses[server]}/24"
            status, output = alpha.execute(f"{command} --data {server.data} --size 64M" if server.data else command, timeout=300)
            (OUTPUT / f"{server.package}-setup.log").write_text(output)
            if status:
                self.fail(server, f"setup exits with status {status}: {output[-800:]}")
                self.servers.remove(server)
                continue

            self.log.info(f"{server.package} is set up")
            for node in self.nodes:
                untidy.add_comment(node)

    def switch_over(self) -> None:
        old = self.primaries()
        for server, node in list(old.items()):
            status, output = node.execute(f"hotspare switchover {server.group}", timeout=150)
            if status:
                self.fail(server, f"switchover exits with status {status}: {output}")
                del old[server]
        self.expect(old, lambda server: self.check_moved(server, old[server]), TAKEOVER_TIMEOUT)

    def reboot(self, node: Nspawn) -> None:
        unaffected = {server: primary for server, primary in self.primaries().items() if primary is not node}
        node.shutdown()
        if node is not self.witness:
            self.expect(self.servers, self.check_client, TAKEOVER_TIMEOUT)
        node.start()
        untidy.wait_booted(node)
        for server, primary in unaffected.items():
            if self.holders(server) != [primary]:
                self.fail(server, f"it has left {primary.name}")

    def daemons(self) -> dict[Server, Nspawn]:
        for server in self.servers:
            if not server.has_daemon:
                self.results[server.package][self.step] = "n/a"
        return {server: node for server, node in self.primaries().items() if server.has_daemon}

    def crash_loop(self) -> None:
        old = self.daemons()
        for server, node in old.items():
            service_faults.start_crash_loop(node, f"systemctl kill --signal=KILL {server.service}")
        moved = self.expect(old, lambda server: self.check_moved(server, old[server]), service_faults.CRASH_LOOP_FAILOVER_TIME)

        for node in self.candidates:
            service_faults.stop_crash_loops(node)
        for server in old.keys() - moved:  # so that its next step can pass
            old[server].execute(f"systemctl restart {server.service}", timeout=30)

    def hang(self) -> None:
        def check_reported(server: Server) -> str:
            if self.check_ok(server, [old[server]]):
                return ""
            self.check_client(server)
            return "status is still OK"

        old = self.daemons()
        for server, node in old.items():
            node.execute(f"systemctl kill --signal=STOP {server.service}")
        deadline = time.monotonic() + service_faults.HANG_RECOVERY_TIME
        self.expect(old, check_reported, service_faults.HANG_DETECTION_TIME, self.read_statuses)
        served = self.expect(old, self.check_client, deadline - time.monotonic())

        for server in old.keys() - served:  # so that its next step can pass
            old[server].execute(f"systemctl kill --signal=CONT {server.service}")

    def power_cut(self) -> None:
        """Cuts the power of the node with the most groups, and after the failover that of the whole cluster."""
        max(self.candidates, key=list(self.primaries().values()).count).crash()
        self.expect(self.servers, self.check_client, TAKEOVER_TIMEOUT)
        for node in self.nodes:
            node.crash()
        for node in self.nodes:
            node.start()

    def save_journals(self, prefix: str) -> None:
        for node in self.nodes:
            journal = sh("journalctl", f"--directory={node.root}/var/log/journal", "--output=short-precise", check=False)
            (OUTPUT / f"{prefix}-{node.name}.log").write_text(journal)

    def run_step(self, step: str) -> None:
        self.step = step
        for server in self.servers:
            self.results[server.package][step] = "ok"
        try:
            STEPS[step](self)
            self.expect_healthy()
        except (MachineError, RequestedAssertionFailed) as error:
            for server in self.servers:
                self.fail(server, str(error))
            self.servers.clear()  # the state of the machines is unknown


STEPS: dict[str, Callable[[Batch], None]] = {
    "setup": Batch.set_up,
    "switchover": Batch.switch_over,
    "crash-loop": Batch.crash_loop,
    "hang": Batch.hang,
    "reboot-witness": lambda batch: batch.reboot(batch.witness),
    "reboot-alpha": lambda batch: batch.reboot(batch.candidates[0]),
    "reboot-beta": lambda batch: batch.reboot(batch.candidates[1]),
    "power-cut": Batch.power_cut,
}


def run_batch(servers: list[Server], installed: list[Server], layers: str, log: Log) -> dict[str, dict[str, str]]:
    """Runs all steps on new machines, and saves their journals. `layers` are the overlay directories of a lab machine."""
    programs, _, tree = layers.partition(":")
    lab = Cluster(Path(tree), Path(programs), log)
    batch = Batch(lab, servers)
    OUTPUT.mkdir(exist_ok=True)
    try:
        batch.boot(installed)
        for step in STEPS:
            if batch.servers:
                with log.nested(f"{step} (from {time.strftime('%T')})"):
                    batch.run_step(step)
                batch.save_journals(servers[0].package)
    finally:
        lab.release()
    return batch.results
