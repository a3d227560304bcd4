"""`vm-tests/run --matrix`: runs workloads side by side, each in its own namespaces."""

from __future__ import annotations

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from dataclasses import asdict
from pathlib import Path

import cluster
import nspawn
import packages
from machine import Log, MachineError, RequestedAssertionFailed

from . import workload
from .controls import CONTROLS
from .faults import FAULTS
from .guide import Guide
from .oracle import History, Violation
from .recorder import Recorder
from .report import COLUMNS, NOT_RUN, Result, default_trials, update_page
from .schedule import run_all
from .testbed import Testbed, images
from .trial import Trial

OUTPUT = cluster.BUILT.parent / "matrix"
CONTROLS_JOB = "controls"


def workload_of(job: str) -> str:
    return "nginx" if job == CONTROLS_JOB else job


def planned_trials(job: str, faults: list[str]) -> list[str]:
    if job == CONTROLS_JOB:
        return [control.__name__ for control in CONTROLS.values()]
    return [name for name in faults or default_trials(job) if workload.load(job).has_trial(name)]


def run_faults(testbed: Testbed, history: History, names: list[str], results: dict[str, Result]) -> None:
    for name in names:
        fault = FAULTS.get(name, testbed.workload.extra_check)
        assert fault
        trial, began = Trial(testbed, history), time.strftime("%T", time.gmtime())
        results[name] = Result("command failed")  # stands if the trial raises
        completed = trial.run(fault)
        failure = ", ".join(sorted({violation.rule.value for violation in trial.violations}))
        results[name] = Result(failure, trial.outages[0].at_most if trial.outages else None)
        outages = ", ".join(f"{outage.at_most:.1f} s" for outage in trial.outages) or "not measured"
        testbed.log.info(f"{'FAILED' if failure else 'ok'} {name} (from {began}; outages: {outages})")
        for violation in trial.violations:
            testbed.log.info(f"    {violation}")
        if not completed:
            return


def run_controls(testbed: Testbed, history: History, results: dict[str, Result]) -> None:
    for rule, control in CONTROLS.items():
        trial = Trial(testbed, history)
        trial.run(control)
        noticed = next((violation for violation in trial.violations if violation.rule is rule), None)
        results[control.__name__] = Result("" if noticed else "not noticed")
        testbed.log.info(f"ok, the oracle noticed: {noticed}" if noticed else f"FAILED, the oracle missed '{rule.value}': {trial.violations}")


def run_job(job: str, args: argparse.Namespace) -> None:
    """Runs as PID 1 of the job's namespaces."""
    nspawn.enter_namespace()
    os.environ["SYSTEMD_NSPAWN_API_VFS_WRITABLE"] = "network"  # guides set sysctls of their own network namespace
    testbed = Testbed(workload_of(job), Log(args.verbose, f"{job:<23}"))
    results: dict[str, Result] = {}
    recorder = None
    try:
        testbed.set_up(args.worker)
        recorder = Recorder(testbed)
        Trial(testbed, recorder.history).wait_protected()
        testbed.log.info("ok guide")
        if job == CONTROLS_JOB:
            run_controls(testbed, recorder.history, results)
        else:
            run_faults(testbed, recorder.history, planned_trials(job, args.faults), results)
    except (MachineError, RequestedAssertionFailed, Violation) as error:
        testbed.log.info(f"FAILED {error}")
    finally:
        (args.output / "results.json").write_text(json.dumps({name: asdict(result) for name, result in results.items()}))
        if recorder:
            recorder.stopped.set()
            recorder.save(args.output / "history.log")
        testbed.save_journals(args.output)
        testbed.release()


def spawn_job(job: str, command: list[str], faults: list[str]) -> dict[str, Result]:
    """Runs each trial once. If one leaves the cluster unfit, the rest run on a new cluster."""
    shutil.rmtree(OUTPUT / job, ignore_errors=True)
    planned = planned_trials(job, faults)
    results: dict[str, Result] = {}
    while remaining := [name for name in planned if name not in results]:
        output = OUTPUT / job / (f"from-{remaining[0]}" if results else "")
        output.mkdir(parents=True)
        selection = [] if job == CONTROLS_JOB else [f"--faults={','.join(remaining)}"]
        status = subprocess.call([*command, *selection, f"--output={output}", job])
        if status in (-signal.SIGINT, 128 + signal.SIGINT):  # PID 1 cannot die of the signal
            raise KeyboardInterrupt
        path = output / "results.json"
        saved = json.loads(path.read_text()) if path.exists() else {}
        results |= {name: Result(**result) for name, result in saved.items()}
        if not saved or job == CONTROLS_JOB:
            break
    return {name: results.get(name, NOT_RUN) for name in planned}


def build_packages(log: Log) -> Path:
    """Packages a fresh build, or the programs of the earlier build that `HOTSPARE_LAB=TREE:INSTALLED` names."""
    if "HOTSPARE_LAB" not in os.environ:
        cluster.build(log)
        return packages.build("0.1.0")
    installed = Path(os.environ["HOTSPARE_LAB"].split(":")[1])
    with tempfile.TemporaryDirectory() as programs:
        for name in cluster.PROGRAMS.split():
            Path(programs, name).symlink_to(next(path for path in installed.rglob(name) if path.is_file() and os.access(path, os.X_OK)))
        return packages.build("0.1.0", Path(programs))


def parse_arguments(arguments: list[str]) -> argparse.Namespace:
    jobs = [*workload.names(), CONTROLS_JOB]
    parser = argparse.ArgumentParser(prog="vm-tests/run --matrix")
    parser.add_argument("jobs", nargs="*", default=jobs, metavar="WORKLOAD", help=f"default: {' '.join(jobs)}")
    parser.add_argument("--faults", type=lambda text: text.split(","), default=[], help=f"any of {','.join(COLUMNS)}; the default depends on the workload")
    parser.add_argument("--labs", type=int, default=min(os.cpu_count() or 1, 6), help="how many workloads run at once")
    parser.add_argument("--table", action="store_true", help="write the results into docs/matrix.md")
    parser.add_argument("--prepare", action="store_true", help="only make the Debian trees that the run needs")
    parser.add_argument("--verbose", action="store_true", help="print every command")
    parser.add_argument("--worker", type=Path, help=argparse.SUPPRESS)  # the directory with hotspare's packages
    parser.add_argument("--output", type=Path, help=argparse.SUPPRESS)  # the directory for a worker's results and logs
    args = parser.parse_args(arguments)
    for kind, given, known in (("workload", args.jobs, jobs), ("fault", args.faults, COLUMNS)):
        if unknown := [name for name in given if name not in known]:
            parser.error(f"unknown {kind} {', '.join(unknown)}; choose from {', '.join(known)}")
    if len(set(args.faults)) < len(args.faults):
        parser.error("--faults names a fault twice, but a run keeps one result for each; repeat the command instead")
    if args.labs < 1:
        parser.error("--labs must be at least 1")
    if os.geteuid() != 0:
        parser.error("creating namespaces and mounts requires root")
    return args


def main(arguments: list[str], unshare: list[str]) -> int:
    args = parse_arguments(arguments)
    if args.worker and os.getpid() == 1:
        run_job(args.jobs[0], args)
        return 0
    log = Log(args.verbose)
    jobs = sorted(set(args.jobs))
    skipped = [job for job in jobs if Guide(workload_of(job)).conda_packages and not shutil.which("micromamba")]
    for job in skipped:
        print(f"skipped: {job}: its package comes from conda-forge; install micromamba to run it")
        jobs.remove(job)
    if not any(planned_trials(job, args.faults) for job in jobs):
        sys.exit("vm-tests/run: no trial is left to run for the selected workloads and faults")
    try:
        for job in jobs:
            images(workload_of(job), log)
        if args.prepare:
            return 0
        debs = build_packages(log)
    except MachineError as error:
        sys.exit(f"vm-tests/run: {error}")
    command = ["setpriv", "--pdeathsig", "KILL", *unshare, sys.executable, sys.argv[0], "--matrix", f"--worker={debs}"]
    command += ["--verbose"] if args.verbose else []
    page = threading.Lock()

    def run(job: str) -> dict[str, Result]:
        row = spawn_job(job, command, args.faults)
        if args.table:  # at once, so that an interrupted run keeps its rows
            with page:
                update_page(job, row)
        return row

    results = run_all({job: workload.load(workload_of(job)) for job in jobs}, args.labs, run)
    failed = 0
    for job, row in results.items():
        if failures := [f"{name} ({result.failure})" for name, result in row.items() if result.failure]:
            print(f"failed: {job}: {', '.join(failures)}; logs are in {OUTPUT / job}")
            failed += len(failures)
    print(f"{sum(map(len, results.values())) - failed} passed, {failed} failed" + (f", {len(skipped)} skipped" if skipped else ""))
    return 1 if failed else 0
