"""`make test-all`: runs each test that has no result for the current sources, and reports on all of them."""

from __future__ import annotations

import argparse
import hashlib
import json
import os
import re
import runpy
import shutil
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path

REPO = Path(__file__).resolve().parents[2]
TESTS = REPO / "vm-tests"
# Sources instead of binaries, so that a record is valid on another machine.
PROGRAMS = ("Cargo.toml", "Cargo.lock", "bins", "crates", "units", "packaging", "integrations")
TEST_BED = [REPO / name for name in ("flake.nix", "nixos-module", "tests/nixos", "vm-tests/default.nix", "vm-tests/nixos")]
LABS = 2
# The gate, suspension and shutdown depend on the version of systemd. These are prefixes of scenario names.
ON_EVERY_SYSTEMD = ("gate-", "suspension", "shutdown", "stop-", "stays-gated", "cut-off", "daemons-killed", "strays-late", "undone-stop")
# Together, these scenarios use every program.
ON_FORKY = "power-cut switchover crash-loop probes scripts fenced volume-added valkey-failover from-cargo setup-findings isolate-network".split()
# These would select only a part of a test, or other programs.
OVERRIDES = "CAPTURE CUTS DEBIAN FAULT FAULTS HOTSPARE_LAB KERNEL LABS MAKEFLAGS MINUTES NAME NIXOS PART PROFILE QUICK RUNS SEED SEEDS SERVERS SPEC STALL WITHOUT"
NEEDS_OLDER_LIBC = "needs packages that were built on Debian 12"
BY_PRODUCT = re.compile(r"(^|/)(__pycache__/|[.#])|(~|\.orig|\.rej)$")


@dataclass(frozen=True)
class Test:
    name: str
    command: list[str]
    digest: str
    runs_alone: bool = True
    verdict: str = r"^\d+ passed, \d+ failed"  # in the log only if the test itself has run
    obstacle: str = ""  # why this machine cannot run it


def digest_of(paths: list[Path], start: str = "") -> str:
    digest = hashlib.sha256(start.encode())
    for path in sorted({file for top in paths for file in (top, *top.rglob("*"))}):
        if path.is_file() and not BY_PRODUCT.search(str(path.relative_to(REPO))):
            digest.update(bytes(path.relative_to(REPO)) + b"\0" + hashlib.sha256(path.read_bytes()).digest())
    return digest.hexdigest()[:16]


@cache
def inputs_of(path: Path) -> list[Path]:
    """Returns the modules that a Python file imports, and the other files of the repository that it names."""
    text = path.read_text()
    found = [path.with_name(name) for name in re.findall(r'with_name\("([^"]+)"', text)]
    found += [REPO / name for name in re.findall(r'REPO / "(?!target/|docs/matrix)([^"]+)"', text)]
    for dots, module, rest in re.findall(r"^\s*(?:from|import) (\.*)([\w.]*)(.*)", text, re.MULTILINE):
        base = (path.parents[len(dots) - 1] if dots else TESTS / "driver") / module.replace(".", "/")
        found += [base.with_suffix(".py"), *(base / f"{item}.py" for item in re.findall(r"\w+", rest))]
    return [file for file in found if file.is_file()]


def with_inputs(paths: list[Path]) -> list[Path]:
    """Adds everything that these Python files use, directly or not."""
    found = list(paths)
    for path in found:
        if path.suffix in ("", ".py"):
            found += set(inputs_of(path)) - set(found)
    return found


def scenarios(harness: str) -> list[Test]:
    runner = runpy.run_path(str(TESTS / "run"))
    test_bed = digest_of(TEST_BED, harness)
    tests = []
    for name, path in runner["SCENARIOS"].items():
        text = path.read_text()
        inputs = [*with_inputs([path]), path.with_suffix(".nix")]
        obstacle = NEEDS_OLDER_LIBC if runner["needs_older_libc"](text) else ""
        if runner["header"](text, "lab-nixpkgs") and not os.environ.get("NIXPKGS"):
            obstacle = "needs NIXPKGS"

        is_virtual = bool(runner["header"](text, "lab-machines"))
        # Building a release and a load test each take all processors.
        runs_alone = is_virtual or runner["by_name_alone"](text) or "MINUTES" in text
        command = ["make", "-s", "vm" if is_virtual else "lab", f"NAME={name}"]
        is_nixos = path.parent.name == "nixos"
        tests.append(Test(name, command, digest_of(inputs, test_bed if is_nixos else harness), runs_alone, obstacle=obstacle))
        test = tests[-1]
        on_every_systemd = name.startswith(ON_EVERY_SYSTEMD)
        if on_every_systemd or name in ON_FORKY or is_nixos and not is_virtual:
            tests.append(replace(test, name=f"forky-{name}", command=[*command, "DEBIAN=forky"]))
        if on_every_systemd:
            reason = NEEDS_OLDER_LIBC if runner["has_newer_libc"]() else obstacle
            tests.append(replace(test, name=f"bookworm-{name}", command=[*command, "DEBIAN=bookworm"], obstacle=reason))
        if path in runner["FLAKE_TESTS"] and not is_nixos:
            tests.append(Test(f"flake-{name}", [*command, "NIXOS=1"], digest_of(inputs, test_bed), runs_alone, obstacle=obstacle))
    return [test for test in tests if not test.name.startswith("bench-")]


def workloads(harness: str) -> list[Test]:
    sys.path.insert(0, str(TESTS))
    from matrix import runner, workload
    from matrix.guide import Guide

    shared = [*TESTS.glob("matrix/*.py"), *TESTS.glob("matrix/clients/*.py"), *TESTS.glob("matrix/workloads/_*.py")]
    tests = []
    for job in [*workload.names(), runner.CONTROLS_JOB]:
        name = runner.workload_of(job)
        guide = Guide(name)
        inputs = with_inputs([*shared, TESTS / f"matrix/workloads/{name.replace('-', '_')}.py"])
        digest = digest_of([*inputs, guide.example, REPO / f"docs/guides/{name}.md"], harness)
        obstacle = "needs micromamba" if guide.conda_packages and not shutil.which("micromamba") else ""
        tests.append(Test(f"matrix-{job}", ["make", "-s", "matrix", f"NAME={job}"], digest, obstacle=obstacle))
    return tests


def all_tests() -> list[Test]:
    programs = digest_of([REPO / name for name in PROGRAMS])
    harness = digest_of([*with_inputs([TESTS / "run"]), TESTS / "tools"], programs)
    models = digest_of([REPO / "tests" / name for name in ("sim", "volume", "proof")], programs)
    return [*scenarios(harness), *workloads(harness), *(Test(name, ["make", "-s", name], models, verdict="") for name in ("proof", "faults"))]


class Record:
    """Results as JSON lines. Records from several machines can be concatenated, and a failure outweighs a pass."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.lock = threading.Lock()
        self.results: set[tuple[str, str, str]] = set()
        text = path.read_text() if path.exists() else ""
        self.separator = "\n" if text and not text.endswith("\n") else ""
        for number, line in enumerate(text.splitlines(), 1):
            try:
                entry = json.loads(line)
                self.results.add((entry["test"], entry["digest"], entry["result"]))
            except (ValueError, KeyError, TypeError):
                sys.exit(f"test-all: line {number} of {path} is not a result\nDelete that line, or set RECORD to another file.")

    def result(self, test: Test) -> str:
        return next((word for word in ("failed", "passed") if (test.name, test.digest, word) in self.results), "not run")

    def add(self, test: Test, result: str) -> None:
        with self.lock, self.path.open("a") as file:
            file.write(self.separator + json.dumps({"test": test.name, "digest": test.digest, "result": result}) + "\n")
            self.separator = ""
            self.results.add((test.name, test.digest, result))


def run_missing(tests: list[Test], record: Record, logs: Path, deadline: float) -> None:
    def run(test: Test) -> None:
        if time.monotonic() >= deadline:
            return
        path = logs / f"{test.name}.log"
        with path.open("w") as log:
            status = subprocess.call(["setpriv", "--pdeathsig", "TERM", *test.command], cwd=REPO, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        # A signal, or a failure to build or to install packages, says nothing about the test.
        if status == 0 or status > 0 and re.search(test.verdict, path.read_text(errors="replace"), re.MULTILINE):
            record.add(test, "failed" if status else "passed")
        print(f"{record.result(test):8}{test.name}" + (f": see {path}" if status else ""), flush=True)

    missing = [test for test in tests if record.result(test) == "not run" and not test.obstacle]
    for runs_alone, workers in ((False, LABS), (True, 1)):
        with ThreadPoolExecutor(workers) as pool:
            list(pool.map(run, [test for test in missing if test.runs_alone == runs_alone]))


def report(tests: list[Test], record: Record) -> int:
    """Prints all results. Returns 1 after a failure, and 75 while tests are left."""
    names: dict[str, list[str]] = {"passed": [], "not run": [], "failed": []}
    for test in tests:
        result = record.result(test)
        names[result].append(f"{test.name} ({test.obstacle})" if test.obstacle and result == "not run" else test.name)
    for result, listed in names.items():
        print(f"{result}: {', '.join(listed) or 'none'}\n")
    print(f"{len(names['passed'])} passed, {len(names['failed'])} failed, {len(names['not run'])} not run")
    return 1 if names["failed"] else 75 if names["not run"] else 0


def main() -> int:
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    logs = REPO / "target/test-all"
    parser = argparse.ArgumentParser(prog="test-all", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="TEST", help="default: all")
    parser.add_argument("--minutes", type=float, default=float("inf"), help="start no test after this time")
    parser.add_argument("--record", type=Path, default=logs / "record.jsonl")
    args = parser.parse_args()

    for variable in OVERRIDES.split():
        os.environ.pop(variable, None)
    tests = all_tests()
    if unknown := set(args.names) - {test.name for test in tests}:
        parser.error(f"unknown test {', '.join(sorted(unknown))}; `make test-all LIMIT=0` lists them")
    tests = [test for test in tests if not args.names or test.name in args.names]
    for directory in (logs, args.record.parent):
        directory.mkdir(parents=True, exist_ok=True)

    record = Record(args.record)
    run_missing(tests, record, logs, time.monotonic() + args.minutes * 60)
    return report(tests, record)


if __name__ == "__main__":
    sys.exit(main())
