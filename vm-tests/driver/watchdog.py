"""A machine whose watchdog process 1 feeds, and what ends a machine that keeps its power."""

from __future__ import annotations

import shlex

from machine_leads import SLOW

# A kernel that has met an error of its own, and is not told to start anew.
CRASH = "echo 0 > /proc/sys/kernel/panic; echo c > /proc/sysrq-trigger"
PANIC = "Kernel panic - not syncing: sysrq triggered crash"
# Two programs above everything, and nothing set aside for others (by the real-time limit, and by the server for fair tasks since Linux 6.12).
STARVE = """echo -1 > /proc/sys/kernel/sched_rt_runtime_us
mountpoint -q /sys/kernel/debug || mount -t debugfs debugfs /sys/kernel/debug
for cpu in /sys/kernel/debug/sched/fair_server/cpu*/runtime; do echo 0 > $cpu || true; done
for n in 1 2; do chrt -f 99 bash -c 'while :; do :; done' & done; wait"""
SOFTDOG = ("softdog", "Software Watchdog", "softdog: Initiating system reboot")
I6300ESB = ("i6300esb", "i6300ESB timer", "")
FED = "/etc/systemd/system.conf.d/watchdog.conf"


def arm(node, module: str, title: str, timeout: int) -> None:
    """Process 1 feeds the watchdog of this driver alone; `status` says so."""
    node.succeed(f"modprobe -r softdog i6300esb || true; modprobe {module}")
    node.wait_until_succeeds(f"(hotspare status -v || true) | grep 'self.*({title}) is not armed'", timeout=timeout)
    node.succeed(f"mkdir -p $(dirname {FED}); printf '[Manager]\\nRuntimeWatchdogSec=30s\\n' > {FED}; systemctl daemon-reexec")
    node.wait_until_succeeds(f"(hotspare status -v || true) | grep 'self.*({title}) is armed: 30 s'", timeout=timeout)


def die(node, how: str) -> None:
    """In a moment, by a unit of its own: nothing answers any more once it has begun, and a slow machine may take a while until it has."""
    node.run(f"systemd-run -q --on-active=3 --timer-property=AccuracySec=100ms bash -c {shlex.quote(how)}", 20)


def is_reset(node, last_words: str, timeout: int) -> None:
    """By the watchdog, and by nobody else."""
    node.wait_for_shutdown(timeout=timeout)  # a reset ends whatever runs the machine
    said = node.console.read_text(errors="replace")
    assert last_words in said
    assert "sysrq: Resetting" not in said


def comes_back(node, timeout: int) -> None:
    """As a standby."""
    node.start()
    node.wait_for_unit("cluster-standby.target", timeout=timeout)
    node.fail("journalctl -b -1 -o cat | grep 'rebooting now'")
    node.succeed(f"rm {FED}; systemctl daemon-reexec")


def dies_with_its_power_on(leader, other, subtest, dog: tuple[str, str, str], how: str, panic: str = "") -> None:
    """`leader` dies like that (a command), with this watchdog armed. `panic`: what its kernel says last, if not the watchdog."""
    module, title, last_words = dog
    with subtest(f"{module}: whether a watchdog is armed is said, and whether it fits"):
        arm(leader, module, title, SLOW)
        assert "longer than the stop deadline of default" in leader.succeed("hotspare explain timing")
        leader.require_unit_state("cluster-up.service")

    with subtest("nothing runs there any more: the other node leads"):
        die(leader, how)
        other.wait_for_unit("cluster-up.service", timeout=SLOW)

    with subtest("and the machine is reset by it, and by nobody else"):
        is_reset(leader, panic or last_words, SLOW)


def leads_again(leader, other) -> None:
    comes_back(leader, SLOW)
    other.wait_until_succeeds(f"(hotspare status -v || true) | grep '{leader.name} (ready)'", timeout=SLOW)
    leader.succeed("hotspare switchover")
    leader.wait_for_unit("cluster-up.service", timeout=SLOW)
