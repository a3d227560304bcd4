"""Tests the parts of the matrix that need no cluster."""

import sys
import tempfile
import unittest
from concurrent.futures import Future
from pathlib import Path
from unittest import mock

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from matrix import report, runner, schedule  # noqa: E402
from matrix.oracle import History, Rule, Sample, Violation  # noqa: E402
from matrix.workload import Workload  # noqa: E402


def violated_rule(old, new, kernel_state):
    """Returns the rule that breaks when one node keeps `old` while the other has `new`."""
    activity = {"alpha": [Sample(at, at + 0.1, frozenset(old)) for at in (1, 3)], "beta": [Sample(2, 2.1, frozenset(new))]}
    try:
        History(activity=activity).check_exclusive(0, kernel_state)
    except Violation as violation:
        return violation.rule
    return None


class Exclusiveness(unittest.TestCase):
    def test_kernel_state_may_remain(self):
        self.assertIsNone(violated_rule(["test"], ["test", "address"], "^test$"))
        self.assertIs(violated_rule(["test"], ["test", "address"], ""), Rule.EXCLUSIVE)
        self.assertIsNone(violated_rule([], ["test", "address"], "^test$"))

    def test_only_the_latest_node_to_start_may_send(self):
        active = {"alpha": (1, 2, 3, 4, 7), "beta": (3, 4, 5)}
        activity = {node: [Sample(at, at + 0.1, frozenset(["test"] * (at in times))) for at in range(1, 8)] for node, times in active.items()}

        def check(node, at):
            History(activity=activity, packets={node: [Sample(at, at, "a packet")]}).check_silent(0)

        for packet in (("alpha", 2), ("beta", 2.5), ("beta", 4), ("alpha", 6.5)):
            check(*packet)
        for packet in (("beta", 1.5), ("alpha", 3.5), ("beta", 7.5)):
            self.assertRaises(Violation, check, *packet)

    def test_kernel_state_does_not_hide_an_address(self):
        self.assertIs(violated_rule(["test", "address"], ["test", "address"], "^test$"), Rule.EXCLUSIVE)


class Schedule(unittest.TestCase):
    def test_a_slow_starter_shares_two_processors_only_with_containers(self):
        jobs = {f"vm{n}": Workload("", "", kernels=("alpha",)) for n in range(2)}
        jobs |= {f"slow{n}": Workload("", "", kernels=("alpha",), slow_start=True) for n in range(2)}
        jobs |= {f"container{n}": Workload("", "") for n in range(4)}
        pending, seen = {}, []

        def submit(run, job):
            pending[job] = Future()
            seen.append(set(pending))
            return pending[job]

        def finish_oldest(*args, **kwargs):
            job = next(iter(pending))
            pending.pop(job).set_result(job)

        def finish_all(*args):
            while pending:
                finish_oldest()

        pool = mock.MagicMock()
        pool.return_value.__enter__.return_value.submit = submit
        pool.return_value.__exit__.side_effect = finish_all
        with mock.patch("os.sched_getaffinity", return_value={0, 1}), mock.patch.multiple(schedule, ThreadPoolExecutor=pool, wait=finish_oldest):
            self.assertEqual(schedule.run_all(jobs, 3, str), {job: job for job in jobs})
        self.assertIn({"vm0", "vm1", "container0"}, seen)
        for group in seen:
            self.assertLessEqual(len(group), 3)
            if any(job.startswith("slow") for job in group):
                self.assertEqual(sum(not job.startswith("container") for job in group), 1, group)


class Table(unittest.TestCase):
    def test_a_run_of_some_faults_keeps_the_other_cells(self):
        with tempfile.NamedTemporaryFile() as page, mock.patch.object(report, "PAGE", Path(page.name)):
            report.PAGE.write_text(report.BEGIN + report.END)
            report.update_page("nginx", {"switchover": report.Result("", 1.5), "partition": report.Result("false OK")})
            report.update_page("dns", {"switchover": report.Result("", 9)})
            report.update_page("nginx", {"power-cut": report.Result("", 3)})
            self.assertIn("(guides/nginx.md) | 1.5 | 3.0 | **false OK** | **not run** |", report.PAGE.read_text())

    def test_a_new_fault_does_not_inherit_the_cells_of_another(self):
        with tempfile.NamedTemporaryFile() as page, mock.patch.object(report, "PAGE", Path(page.name)):
            report.PAGE.write_text(report.BEGIN + report.END)
            with mock.patch.object(report, "COLUMNS", ["switchover", "partition"]):
                report.update_page("nginx", {"switchover": report.Result("", 1.5), "partition": report.Result()})
            with mock.patch.object(report, "COLUMNS", ["switchover", "power-cut", "partition"]):
                report.update_page("dns", {"power-cut": report.Result("", 3)})
            self.assertIn("(guides/nginx.md) | 1.5 | **not run** | pass |", report.PAGE.read_text())


class Interruption(unittest.TestCase):
    def test_an_interrupted_worker_gives_no_result(self):
        with tempfile.TemporaryDirectory() as output, mock.patch.object(runner, "OUTPUT", Path(output)), self.assertRaises(KeyboardInterrupt):
            runner.spawn_job("nginx", ["sh", "-c", "exit 130"], ["switchover", "power-cut"])


if __name__ == "__main__":
    result = unittest.main(exit=False).result
    failed = len(result.failures) + len(result.errors)
    print(f"{result.testsRun - failed} passed, {failed} failed")
    raise SystemExit(bool(failed))
