"""The drivers' assertions can fail, and the runner checks every intact cluster for false alarms."""

import contextlib
import io
import subprocess
import unittest
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import false_alarms
from machine import TIMED_OUT, Log, Machine, RequestedAssertionFailed
from machines.nixos_driver import DriverMachine

NIXOS_EXTENSIONS = Path(__file__).resolve().parents[1] / "nixos/driver.py"


class LocalShell(Machine):
    def __init__(self):
        super().__init__("local", Log(False))
        self.booted = True

    def run(self, command, timeout):
        try:
            done = subprocess.run(["bash", "-c", f"exec 2>&1; set -euo pipefail; {command}"], stdout=subprocess.PIPE, text=True, timeout=timeout, check=False)
        except subprocess.TimeoutExpired:
            return TIMED_OUT, ""
        return done.returncode, done.stdout


class ExpectedFailures(unittest.TestCase):
    def setUp(self):
        self.machine = LocalShell()

    def test_a_failure_is_accepted_with_its_output(self):
        for expect in (self.machine.fail, self.machine.wait_until_fails):
            self.assertEqual(expect("echo refused; exit 3"), "refused\n")
            self.assertEqual(expect("echo a | grep b"), "")

    def test_a_success_is_refused(self):
        for expect in (self.machine.fail, self.machine.wait_until_fails):
            with self.assertRaises((RequestedAssertionFailed, AssertionError)):
                expect("echo a | grep a", timeout=1)

    def test_a_command_without_an_answer_is_refused(self):
        cases = {"no-such-program": "was not found", "/dev/null": "is not executable", "timeout 0.01 sleep 9": "timed out"}
        for expect in (self.machine.fail, self.machine.wait_until_fails):
            for command, error in cases.items():
                for script in (command, f"{command} 2>&1 | grep unrelated", f"false || {command} | grep -q unrelated && true"):
                    with self.subTest(script), self.assertRaisesRegex((RequestedAssertionFailed, AssertionError), error):
                        expect(script)

    def test_a_hang_is_refused(self):
        with self.assertRaisesRegex((RequestedAssertionFailed, AssertionError), "timed out"):
            self.machine.fail("sleep 9", timeout=0.1)


class ExpectedFailuresOnNixos(ExpectedFailures):
    def setUp(self):
        self.machine = type("Machine", (DriverMachine,), {})(LocalShell())
        exec(NIXOS_EXTENSIONS.read_text(), {"driver": SimpleNamespace(machines=[self.machine])})  # noqa: S102


class FalseAlarms(unittest.TestCase):
    CONFIG = 'cluster "lab"\nnode "alpha" key="a"\nnode beta key="b"\n'

    def checked(self, config=CONFIG, **faults):
        """Returns the names of the machines that are checked. The client has no configuration."""

        def machine(name):
            return SimpleNamespace(name=name, fault=lambda: faults.get(name, ""), succeed=lambda *_, **__: "" if name == "client" else config)

        with mock.patch.object(false_alarms, "assert_none") as check, contextlib.redirect_stdout(io.StringIO()):
            false_alarms.check_cluster({name: machine(name) for name in ("alpha", "beta", "client")}, Log(False))
        return [node.name for call in check.call_args_list for node in call.args[0]]

    def test_every_configured_node_is_checked(self):
        self.assertEqual(self.checked(), ["alpha", "beta"])

    def test_only_the_fault_of_a_member_prevents_the_check(self):
        self.assertEqual(self.checked(beta="frozen"), [])
        self.assertEqual(self.checked(client="off"), ["alpha", "beta"])
        self.assertEqual(self.checked('node "alpha"', beta="off"), ["alpha"])


if __name__ == "__main__":
    unittest.main()
