"""`make test-all` runs only what has no result, and keeps failures."""

import contextlib
import io
import tempfile
import unittest
from pathlib import Path

import full_run
from machines.nixos_store import flake_tests


class Resuming(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def status(self, script, digest="one", deadline=float("inf")):
        tests = [full_run.Test("example", ["sh", "-c", script], digest)]
        record = full_run.Record(self.directory / "record")
        with contextlib.redirect_stdout(io.StringIO()):
            full_run.run_missing(tests, record, self.directory, deadline)
            return full_run.report(tests, record)

    def test_a_result_stays_until_the_digest_changes(self):
        self.assertEqual([self.status("echo 0 passed, 1 failed; false"), self.status("true")], [1, 1])
        self.assertEqual([self.status("true", "two"), self.status("false", "two")], [0, 0])

    def test_an_interrupted_or_postponed_test_runs_later(self):
        self.assertEqual([self.status("kill $$"), self.status("false", deadline=0), self.status("true")], [75, 75, 0])

    def test_a_failed_preparation_is_no_result(self):
        self.assertEqual([self.status("echo No space left on device; false"), self.status("true")], [75, 0])

    def test_a_record_may_lack_its_last_newline(self):
        (self.directory / "record").write_text('{"test": "example", "digest": "old", "result": "failed"}')
        self.assertEqual([self.status("true"), self.status("true", "old")], [0, 1])

    def test_the_inputs_include_files_that_a_test_copies_or_executes(self):
        for test, expected in {
            "scenarios/databases/mariadb-log.py": {"commit_writer.py", "mariadb_samples.sql", "mariadb-replication.md"},
            "scenarios/volumes/vm-stack-ublk.py": {"vm-stack.py"},
            "matrix/workloads/quorum_disk_shared.py": {"lvm_on_luks.py"},
        }.items():
            self.assertLessEqual(expected, {path.name for path in full_run.with_inputs([full_run.TESTS / test])})

    def test_a_damaged_record_is_refused(self):
        (self.directory / "record").write_text("{\n")
        with self.assertRaisesRegex(SystemExit, "line 1"):
            self.status("true")

    def test_every_suite_is_included_and_only_containers_share_the_host(self):
        runs_alone = {test.name: test.runs_alone for test in full_run.all_tests()}
        self.assertFalse(runs_alone["power-cut"])
        for name in ("vm-nbd", "saturation", "matrix-nginx", "proof", "faults"):
            self.assertTrue(runs_alone[name], name)

    def test_the_gate_and_suspension_run_on_every_supported_systemd(self):
        commands = [test.command[3:] for test in full_run.scenarios("")]
        for name in ("gate-hung", "suspension"):
            for suite in ([], ["DEBIAN=bookworm"], ["DEBIAN=forky"]):
                self.assertIn([f"NAME={name}", *suite], commands)

    def test_each_vm_test_of_the_flake_runs_once_on_the_test_bed(self):
        on_test_bed = [test.command for test in full_run.scenarios("") if "NIXOS=1" in test.command or test.name.startswith("nixos-")]
        self.assertLessEqual({"power-cut", "volume", "switch"}, set(flake_tests().values()))
        for path in flake_tests():
            self.assertEqual(sum(f"NAME={path.stem}" in command for command in on_test_bed), 1, path)


if __name__ == "__main__":
    result = unittest.main(exit=False).result
    failed = len(result.failures) + len(result.errors)
    print(f"{result.testsRun - failed} passed, {failed} failed")
    raise SystemExit(bool(failed))
