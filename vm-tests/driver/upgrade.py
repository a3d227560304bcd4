"""A cluster that starts on a release, and whose nodes are upgraded to the version under test one at a time."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import first
from capture import Capture
from cluster import REPO
from nspawn import Nspawn
from releases import commit_of
from virtual import Virtual

CONFIG = "/etc/hotspare/cluster.kdl"
NEW_FILES = "opt/upgrade"
PACKAGES = ("core", "monitor", "volumes", "databases")
# The gate, a volume's device server and the primary's database adapter keep their version until the next switchover.
DAEMONS = "hotspare-{leased,arbiter,heartbeat,health,footprint} hotspare-{replicate,quorum-disk}'@*' cluster-follow"
RUNNING_PROGRAMS = f"for pid in $(systemctl show -P MainPID {DAEMONS}); do test $pid = 0 || readlink /proc/$pid/exe; done"


class RollingUpgrade:
    """Installs a release on nodes that have not booted yet. With CAPTURE=DIRECTORY, it also saves golden files there."""

    def __init__(self, release: str, *nodes: Nspawn) -> None:
        self.release = release
        self.nodes = nodes
        self.outdated = list(nodes)
        self.pushes = 0
        self.capture = Capture(Path(os.environ["CAPTURE"]), nodes) if os.environ.get("CAPTURE") else None
        for node in nodes:
            first.remove_files(node, first.current(node))
            first.replace_files(node, first.made(commit_of(release)))
            if isinstance(node, Virtual):  # the host cannot write to its disk later
                shutil.copytree(first.current(node), node.root / NEW_FILES, symlinks=True)

    def upgrade(self, node: Nspawn) -> None:
        """Does what the Debian packages do. Both versions may have the same number, so it checks the daemons' files."""
        if self.capture:
            self.capture.save_exchanges(self.outdated)
            self.capture.save_state(node)
        if isinstance(node, Virtual):
            node.succeed(f"cp -al --remove-destination /{NEW_FILES}/. /; sync")
        else:
            first.replace_files(node, first.current(node))
        before = node.succeed(RUNNING_PROGRAMS)
        assert "(deleted)" in before, f"{node.name} ran no daemon of {self.release}"
        for package in PACKAGES:
            node.copy_text("/root/postinst", (REPO / f"packaging/deb/{package}.postinst").read_text())
            node.succeed(f"sh /root/postinst configure {self.release}")
        programs = node.succeed(RUNNING_PROGRAMS)
        assert "(deleted)" not in programs, f"{node.name} still runs {self.release}:\n{programs}"
        assert programs.count("\n") >= before.count("\n"), f"{node.name} ran:\n{before}but now runs only:\n{programs}"
        self.outdated.remove(node)

    def push_from(self, node: Nspawn) -> None:
        """Changes a setting, and checks that every node has it."""
        self.pushes += 1
        setting = f"moves-per-hour {20 + self.pushes}"
        node.succeed(f"sed -i -e 's/moves-per-hour [0-9]*//' -e '/^ *candidates /a {setting}' {CONFIG}")
        node.succeed("hotspare push --yes", timeout=120)
        assert setting in self.configuration()

    def configuration(self) -> str:
        """Returns the configuration, which must be the same on all nodes."""
        texts = {node.succeed(f"cat {CONFIG}") for node in self.nodes}
        assert len(texts) == 1, f"the nodes have different configurations: {texts}"
        return texts.pop()
