"""Evaluates the manual, the examples and common services with the nixpkgs tree in $NIXPKGS. Nothing is built."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

from machine import MachineError
from machines.nixos_store import REPO, Store, documented

EXAMPLES = REPO / "nixos-module/examples"
EXPRESSIONS = REPO / "tests/nixos/real/evaluate.nix"
HOSTS_PER_PROCESS = 6


def gated_units(generator: Path, host: dict[str, Any]) -> set[str]:
    """Gives a host's unit files to hotspare-generator, and returns those that it restricts to the primary."""
    with tempfile.TemporaryDirectory() as directory:
        work = Path(directory)
        work.chmod(0o755)
        (work / "cluster.kdl").write_text(host["kdl"])
        (work / "units").mkdir()
        for name, unit in host["units"].items():
            (work / "units" / name).write_text(unit["text"] or "")
            for links in {f"{parent}.wants" for parent in unit["wantedBy"]} | {f"{parent}.requires" for parent in unit["requiredBy"]}:
                (work / "units" / links).mkdir(exist_ok=True)
                (work / "units" / links / name).symlink_to(f"../{name}")
        arguments = [f"{work}/out", f"--config={work}/cluster.kdl", "--node=alpha", f"--active={work}/none"]
        subprocess.run([generator, *arguments], env={"SYSTEMD_UNIT_PATH": str(work / "units")}, check=True)
        # Until the first import, a member has the drop-in that holds it back instead.
        drop_ins = [*work.glob("out/*.d/50-hotspare.conf"), *work.glob("out/*.d/50-hotspare-waiting.conf")]
        return {file.parent.stem for file in drop_ins if "ConditionPathExists" in file.read_text()}


class RealChecks:
    def __init__(self, nixpkgs: Path, store: Store, generator: Path, check: Callable[[str], AbstractContextManager[None]]) -> None:
        self.prelude = f"with import {EXPRESSIONS} {nixpkgs};"
        self.nixpkgs = nixpkgs
        self.store = store
        self.generator = generator
        self.check = check

    def evaluate(self, expression: str) -> Any:
        return self.store.evaluate(f"{self.prelude} {expression}")

    def evaluate_each(self, expressions: dict[str, str], size: int = HOSTS_PER_PROCESS) -> Iterator[tuple[str, Any]]:
        """Yields the results by name. An expression that cannot be evaluated is a failed check."""
        items = list(expressions.items())
        for start in range(0, len(items), size):
            batch = dict(items[start : start + size])
            try:
                yield from self.evaluate("{" + "".join(f'"{name}" = {text};' for name, text in batch.items()) + "}").items()
            except MachineError:
                if len(batch) > 1:
                    yield from self.evaluate_each(batch, 1)
                else:
                    with self.check(f"nixpkgs: {items[start][0]} evaluates"):
                        raise

    def systems(self, hosts: dict[str, str]) -> None:
        for name, problems in self.evaluate_each({name: f"problems ({host})" for name, host in hosts.items()}):
            with self.check(f"nixpkgs: {name} evaluates without a warning"):
                assert not problems, "\n".join(problems)

    def manual(self) -> None:
        keys = iter(re.findall(r'key = "(.*)"', (EXAMPLES / "workloads/common.nix").read_text()))
        names = re.findall(r"```nix\n# (\S+)\n", (REPO / "docs/nixos.md").read_text())
        flake = re.sub(r"[A-Z]+_PUBLIC_KEY", lambda _: next(keys), documented("flake.nix"))
        hosts = {}
        for name in names:
            directory = self.store.work / "manual" / name
            (directory / "hosts").mkdir(parents=True)
            (directory / "flake.nix").write_text(flake)
            module = "{ }" if name == "flake.nix" else documented(name)
            for host in ("alpha", "witness"):
                (directory / f"hosts/{host}.nix").write_text(f"{{ imports = [ ({self.prelude} machine) ({module}) ]; }}")
                hosts[f"the manual's {name} on {host}"] = f"(documented {directory}/flake.nix).{host}"
        self.systems(hosts)

    def examples(self) -> None:
        self.systems({f"the example {file.relative_to(EXAMPLES)}": f"host [ {file} ]" for file in sorted(EXAMPLES.rglob("*.nix")) if file.stem != "common"})

    def scripts(self) -> None:
        """Repeats the checks of nixos/lib/testing/driver.nix, with the same versions of the tools from PyPI."""
        work = self.store.work / "scripts"
        tools = self.store.work / "checkers"
        subprocess.run([sys.executable, "-m", "venv", tools], check=True)
        subprocess.run([tools / "bin/pip", "install", "-q", *self.evaluate("checkerVersions")], check=True)
        shutil.copytree(self.nixpkgs / "nixos/lib/test-driver/src/test_driver", work / "test_driver")
        shutil.copy(REPO / "vm-tests/driver/volumes.py", work)
        hints = (self.nixpkgs / "nixos/lib/test-script-prepend.py").read_text()
        scripts = self.evaluate("testScripts")
        for name, script in scripts.items():
            machines = "".join(f"{node} = create_fake_qemu_machine()\n" for node in script["nodes"])
            (work / f"script-{name}.py").write_text(hints + machines + script["text"])
        for tool, *options in (["ty"], ["ruff", "--select=F"]):
            with self.check(f"nixpkgs: the VM tests pass the driver's {tool} check"):
                files = [f"script-{name}.py" for name in scripts]
                arguments = ["check", "--output-format=concise", *options, *files]
                done = subprocess.run([tools / "bin" / tool, *arguments], cwd=work, capture_output=True, text=True, check=False)
                assert done.returncode == 0, done.stdout + done.stderr

    def services(self) -> None:
        baseline = set(self.evaluate("builtins.attrNames (service { }).units"))
        for name, host in self.evaluate_each({name: f"service cases.{name}" for name in self.evaluate("builtins.attrNames cases")}):
            with self.check(f"nixpkgs: {name} has the expected units, state and messages"):
                self.judge(host, baseline)

    def judge(self, host: dict[str, Any], baseline: set[str]) -> None:
        expected = host["expected"]
        messages = "\n".join(host["messages"])
        assert bool(messages) == bool(expected["messages"]) and all(part in messages for part in expected["messages"]), f"messages: {messages}"
        binds = re.findall(r'bind "[^"]+" "([^"]+)"', host["kdl"])
        assert sorted(binds) == sorted(str(Path("/var/lib", path)) for path in expected["state"]), f"on the volume: {binds}"
        added = {name for name in set(host["units"]) - baseline if re.fullmatch(r"(?!hotspare).*[^@]\.(service|timer|socket|path)", name)}
        ungated = added - gated_units(self.generator, host)
        assert ungated == set(expected["local"]), f"not gated: {sorted(ungated)}"
        assert not host["usesLocalResolver"], "the standby has no resolver"
