"""The flaws of an ordinary machine, none of which may affect a cluster."""

from __future__ import annotations

from nspawn import Nspawn, sh

ENDLESS_JOB = "inventory.service"
FAILED_JOB = "report.service"


def add_boot_jobs(node: Nspawn) -> None:
    """Gives a machine that has not booted yet one boot job that never ends and one that fails."""
    for unit, command in ((ENDLESS_JOB, "sleep infinity"), (FAILED_JOB, "false")):
        (node.root / "etc/systemd/system" / unit).write_text(f"[Service]\nType=oneshot\nExecStart={command}\n")
    sh("systemctl", f"--root={node.root}", "add-wants", "multi-user.target", ENDLESS_JOB, FAILED_JOB)


def wait_booted(node: Nspawn) -> None:
    """Waits until the endless job is the only one that runs, because `systemctl is-system-running --wait` would never return."""
    running = "systemctl list-jobs --no-legend | awk '$4 == \"running\" { print $2 }'"
    node.wait_until_succeeds(f'systemctl is-failed {FAILED_JOB} && jobs=$({running}) && echo $jobs && [ "$jobs" = {ENDLESS_JOB} ]', timeout=180)


def add_comment(node: Nspawn) -> None:
    """Makes the node's configuration differ from the others by a comment."""
    node.succeed(f"cd /etc/hotspare; echo '// Checked on {node.name}.' >> cluster.kdl; sync cluster.kdl")
