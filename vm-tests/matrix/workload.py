"""What the harness needs to know about a service in addition to its guide."""

from __future__ import annotations

import importlib
import shlex
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from machine import Log

    from .testbed import Testbed
    from .trial import Trial

CANDIDATES = ("alpha", "beta")
VOTERS = (*CANDIDATES, "witness")
ADDRESS = "192.0.2.100"
EXTRA = "extra"


@dataclass(frozen=True)
class Workload:
    title: str
    request: str
    """One client request, as a shell command. `$N` is its sequence number. Exit status 0 acknowledges it."""
    address: str = ADDRESS
    """The IPv4 service address, which must never be on two nodes."""
    processes: str = ""
    """A regular expression for the command lines of the processes that must never run on two nodes."""
    active_test: str = ""
    """A command that succeeds where the service is active, for a service that has no permanent process."""
    kernel_state: str = ""
    """A regular expression for the signs of activity that only the service's stop command can remove."""
    kernel_port: int = 0
    """The TCP or UDP port from which that state must send nothing once the successor has started."""
    crash: str = ""
    """A command that crashes the service. By default, `processes` receive SIGKILL. With STOP for KILL, it makes the service hang."""
    resume: str = "true"
    """A command that ends the hang of a service outside the group, which hotspare checks but never restarts."""
    omitted_faults: tuple[str, ...] = ()
    """The faults that do not apply, such as a hang where the kernel serves the clients."""
    optional_probe: bool = False
    """Whether a hang and a crash loop must be detected without the guide's probe."""
    names_node: bool = False
    """Whether the output of `request` is the name of the node that served it."""
    stored: str = ""
    """A client command that prints every sequence number that the service has stored."""
    client_delay: float = 0
    """Seconds for which the client's own retry timers may keep it failing after the service is back."""
    storage_delay: float = 0
    """Seconds for which storage outside the group may block after the group is up. The reported outage excludes them."""
    probe_interval: float = 0
    """Seconds between probes, if the service has its own address. The reported outage ends only when a probe has passed."""
    test_packages: dict[str, str] = field(default_factory=dict)
    """Packages that only the test needs, by machine."""
    test_files: dict[str, str] = field(default_factory=dict)
    """Files that only the test needs on the candidates, by path."""
    kernels: tuple[str, ...] = ()
    """The machines that need their own kernel. The others are containers."""
    kernel_modules: Callable[[Log], Path] | None = None
    """Returns a layer with modules that the common kernel lacks."""
    forwards: bool = False
    """Whether the service is packet forwarding. A frozen container would continue it, so a freeze also blocks its links."""
    quorum_disk: bool = False
    """Whether the third voter is a disk. The machine called witness is then its iSCSI target, and does not run hotspare."""
    fences_itself: bool = False
    """Whether the service resets a node that has been frozen."""
    default_budget: bool = False
    """Whether the harness leaves the outage budget at its default."""
    slow_start: bool = False
    """Whether the service needs a whole processor to start within the takeover timeout."""
    disk_mb: int = 256
    before_guide: Callable[[Testbed], None] | None = None
    """Provides what the guide assumes that the reader already has, such as an image."""
    before_setup: Callable[[Testbed], None] | None = None
    """Gives the service the settings and the data of an existing installation, just before `hotspare setup`."""
    client_environment: str = ""
    """Variable assignments for the guide's commands on the client."""
    after_guide: Callable[[Testbed], None] | None = None
    """Prepares the client."""
    extra_check: Callable[[Trial], None] | None = None
    """Checks a promise that only this guide makes. Runs after the common faults."""

    def has_trial(self, name: str) -> bool:
        return bool(self.extra_check) if name == EXTRA else name not in self.omitted_faults

    @property
    def crash_command(self) -> str:
        return self.crash or f"kill -KILL $(pgrep -f {shlex.quote(f'^({self.processes})')})"

    @property
    def nodes(self) -> tuple[str, ...]:
        """The machines that run hotspare."""
        return CANDIDATES if self.quorum_disk else VOTERS


def names() -> list[str]:
    return sorted(path.stem.replace("_", "-") for path in Path(__file__).with_name("workloads").glob("[a-z]*.py"))


def load(name: str) -> Workload:
    workload: Workload = importlib.import_module(f"matrix.workloads.{name.replace('-', '_')}").WORKLOAD
    return workload
