"""Each target prepares only what it uses, and `make test` reports its steps."""

import contextlib
import io
import json
import os
import re
import runpy
import subprocess
import sys
import tempfile
import tomllib
import unittest
from pathlib import Path
from unittest.mock import Mock, patch

import cluster
import preparation

ENVIRONMENT = {name: os.environ[name] for name in os.environ.keys() & {"PATH", "HOME", "CARGO_HOME", "RUSTUP_HOME", "RUSTUP_TOOLCHAIN"}}


def output(*command):
    return subprocess.check_output(command, cwd=cluster.REPO, env=ENVIRONMENT, text=True)


def prepared_by(*arguments):
    """Runs vm-tests/run up to the creation of its namespaces, and returns the arguments of each preparation step."""
    steps = Mock(REPO=cluster.REPO, **{"call.return_value": 0})
    with (
        patch.multiple(preparation, cluster=steps, layers=steps, first=steps, subprocess=steps),
        patch.multiple(os, geteuid=lambda: 0, execvpe=Mock(side_effect=InterruptedError)),
        patch.dict(os.environ, ENVIRONMENT, clear=True),
        patch("sys.argv", ["run", *arguments]),
        patch("sys.path", [str(cluster.REPO / "vm-tests"), *sys.path]),
        contextlib.redirect_stdout(io.StringIO()),
        contextlib.suppress(InterruptedError),
    ):
        runpy.run_path(str(cluster.REPO / "vm-tests/run"), run_name="__main__")
    return sorted((name, *args[1:]) for name, args, _ in steps.method_calls)


class Demo(unittest.TestCase):
    def test_make_runs_nothing_else(self):
        self.assertEqual(output("make", "-n", "demo").split(), "vm-tests/tools.sh demo vm-tests/run --demo".split())

    def test_host_packages(self):
        allowed = "gcc iproute2 libc6-dev mmdebstrap procps python3 systemd-container util-linux"
        self.assertCountEqual(output("vm-tests/tools.sh", "--list", "demo").split(), allowed.split())

    def test_one_small_tree(self):
        tree = ("debian", "systemd,systemd-sysv,dbus,iproute2,nginx-light,curl,jq", "containers")
        self.assertEqual(prepared_by("--demo"), [("build", ("lab-client",)), tree, ("install",)])

    def test_the_scenarios_of_make_test_need_nothing_else(self):
        tools, scenarios = output("make", "-n", "smoke-machines").splitlines()
        self.assertEqual(tools, "vm-tests/tools.sh demo")
        with patch("sys.exit"):
            self.assertEqual(prepared_by(*scenarios.split()[1:]), prepared_by("--demo", "--prepare"))

    def test_make_test_uses_the_same_build(self):
        for target in ("demo", "test"):
            probe = f"--eval={target}: probe\nprobe: ; @echo $(BUILD_PROFILE) $(CARGO_INCREMENTAL)"
            self.assertIn("echo dev 0\n", output("make", "-n", probe, target))

    def test_number_of_third_party_crates(self):
        lines = output("cargo", "tree", "-q", "-p", "hotspare", "-p", "hotspare-lab", "--edges=no-dev", "--prefix=none").splitlines()
        third_party = {tuple(line.split()[:2]) for line in lines if line and not line.startswith("hotspare")}
        self.assertLessEqual(len(third_party), 183)


class OtherTargets(unittest.TestCase):
    def test_help_lists_every_described_target(self):
        described = re.findall(r"^([a-z-]+): .*##", (cluster.REPO / "Makefile").read_text(), re.MULTILINE)
        self.assertCountEqual(re.findall(r"^  ([a-z-]+)", output("make", "help-all"), re.MULTILINE), described)

    def test_every_unit_test_is_either_quick_or_long(self):
        profiles = tomllib.loads((cluster.REPO / ".config/nextest.toml").read_text())["profile"]
        self.assertEqual(profiles["quick"]["default-filter"], f"not ({profiles['long']['default-filter']})")

    def test_only_the_base_tree(self):
        for arguments in (["--bench"], ["--torture", "1"], ["power-cut"]):
            self.assertEqual([step[0] for step in prepared_by(*arguments)], ["build", "debian", "install"], arguments)

    def test_a_scenario_gets_what_it_declares(self):
        steps = prepared_by("older-systemd", "nixos-services")
        self.assertEqual([step[0] for step in steps], ["build", "call", "debian", "install", "stock", "with_packages"])

    def test_a_matrix_without_trials_fails(self):
        with patch("shutil.which", return_value=None), self.assertRaisesRegex(SystemExit, "no trial"):
            prepared_by("--matrix", "--prepare", "mongodb")

    def test_the_matrix_refuses_a_repeated_fault(self):
        with contextlib.redirect_stderr(io.StringIO()) as error, patch("cluster.debian", side_effect=InterruptedError), self.assertRaises(SystemExit):
            prepared_by("--matrix", "--prepare", "--faults=power-cut,power-cut", "nginx")
        self.assertIn("names a fault twice", error.getvalue())

    def test_a_single_cluster_never_runs_outside_the_namespaces(self):
        cache = Mock(**{"glob.side_effect": InterruptedError})  # stops a run that was not refused
        for arguments in (["--demo"], ["--bench"], ["--torture", "1"]):
            with contextlib.redirect_stderr(io.StringIO()) as error, patch("cluster.LAB", cache), self.assertRaises(SystemExit):
                prepared_by(*arguments, "--labs", "2")
            self.assertIn("omit --labs", error.getvalue())

    def test_a_name_selects_exactly_one_scenario(self):
        find_scenarios = runpy.run_path(str(cluster.REPO / "vm-tests/run"))["find_scenarios"]
        with tempfile.TemporaryDirectory() as directory:
            subprocess.run("mkdir -p scenarios/a scenarios/b; touch scenarios/a/x.py; ln -s lock scenarios/a/.#x.py", shell=True, cwd=directory, check=True)
            self.assertEqual(list(find_scenarios(Path(directory))), ["x"])
            Path(directory, "scenarios/b/x.py").touch()
            with self.assertRaisesRegex(SystemExit, "same name"):
                find_scenarios(Path(directory))

    def test_a_header_that_would_be_misread_is_refused(self):
        find_scenarios = runpy.run_path(str(cluster.REPO / "vm-tests/run"))["find_scenarios"]
        with tempfile.TemporaryDirectory() as directory:
            scenario = Path(directory, "scenarios/a/x.py")
            scenario.parent.mkdir(parents=True)
            for text in ("# lab-slow: no", "# lab-machine: alpha", "# lab-machines:alpha", "# lab-config: a\n# lab-config: b"):
                scenario.write_text(text)
                with self.assertRaisesRegex(SystemExit, "invalid or repeated header", msg=text):
                    find_scenarios(Path(directory))

    def test_every_kind_of_edit_gives_a_new_layer(self):
        edits = ("echo a >a.timer", "echo b >a.timer", "mv a.timer b.timer", "chmod +x b.timer", "ln -s x link", "ln -sf y link")
        with tempfile.TemporaryDirectory() as directory:
            seen = set()
            for edit in edits:
                subprocess.run(edit, shell=True, cwd=directory, check=True)
                seen.add(cluster.fingerprint([Path(directory)]))
        self.assertEqual(len(seen), len(edits))

    def test_a_program_that_cargo_no_longer_builds_is_refused(self):
        messages = [json.dumps({"executable": str(cluster.BUILT / name)}) for name in cluster.PROGRAMS.split() if name != "vip-claim"]
        cargo = Mock(returncode=0, stdout="\n".join(messages))
        with patch("subprocess.run", return_value=cargo), self.assertRaisesRegex(cluster.MachineError, "did not build vip-claim\n"):
            cluster.build(Mock(nested=contextlib.nullcontext))

    def test_a_failed_step_fails_the_run(self):
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "Makefile").write_text("good skipped:\n\t@test $(VALUE) = 1\nbad:\n\t@false\n")
            command = [cluster.REPO / ".ci/steps", "bad, skipped & good VALUE=1", "skipped"]
            result = subprocess.run(command, cwd=directory, env=ENVIRONMENT, capture_output=True, text=True)
        self.assertEqual(result.returncode, 1)
        self.assertRegex(result.stdout, r"\ngood +\d+:\d\d +\d+:\d\d\n")
        self.assertRegex(result.stdout, r"\nbad .* FAILED\n")
        self.assertNotIn("skipped", result.stdout)


if __name__ == "__main__":
    result = unittest.main(exit=False).result
    failed = len(result.failures) + len(result.errors)
    print(f"{result.testsRun - failed} passed, {failed} failed")
    raise SystemExit(bool(failed))
