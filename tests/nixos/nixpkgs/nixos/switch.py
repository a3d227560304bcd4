#!/usr/bin/python3
"""Models switch-to-configuration. Exits with status 1 if a pre-switch check fails, and 4 if a unit fails."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path

NEW = Path(__file__).resolve().parents[1]
OLD = Path("/run/current-system").resolve()
UNITS = "etc/systemd/system"
IGNORED_DIRECTIVES = {"Description", "Documentation", "OnFailure", "OnSuccess", "IgnoreOnIsolate", "SourcePath"}

Directives = dict[str, list[str]]


def systemctl(*arguments: str) -> str:
    return subprocess.check_output(["systemctl", *arguments], text=True)


def list_units(states: str) -> list[str]:
    return [entry["unit"] for entry in json.loads(systemctl("list-units", "--output=json", f"--state={states}"))]


def read_unit(system: Path, name: str) -> Directives | None:
    """Reads a unit or its template, with their drop-ins. Returns None if the system has neither."""
    unit = system / UNITS / name
    base = unit if unit.exists() else unit.with_name(re.sub(r"@[^.]*", "@", name))
    if not base.is_file():  # missing or masked
        return None
    directives: Directives = defaultdict(list)
    for file in [base, *(drop_in for path in dict.fromkeys([base, unit]) for drop_in in sorted(Path(f"{path}.d").glob("*.conf")))]:
        for key, value in re.findall(r"^([\w-]+)=(.*)", file.read_text(), re.MULTILINE):
            if key not in IGNORED_DIRECTIVES:
                directives[key] = [*directives[key], value] if value else []
    return directives


def flag(unit: Directives, key: str, default: bool = False) -> bool:
    return unit[key][-1] in ("1", "yes", "true", "on") if unit.get(key) else default


def jobs_for(name: str) -> list[str]:
    """Returns the jobs that the switch runs for an active unit."""
    old, new = read_unit(OLD, name), read_unit(NEW, name)
    if old is None:  # generated or transient
        return []
    if new is None:
        return ["stop"] if flag(old, "X-StopOnRemoval", True) else []
    if name.endswith(".target"):
        start = [] if flag(new, "RefuseManualStart") or flag(new, "X-OnlyManualStart") else ["start"]
        return ["stop", *start] if flag(new, "X-StopOnReconfiguration") else start
    if old == new or name.endswith((".slice", ".socket")):
        return []
    if flag(new, "X-ReloadIfChanged") or {**old, "X-Reload-Triggers": []} == {**new, "X-Reload-Triggers": []}:
        return ["reload"]
    if not flag(new, "X-RestartIfChanged", True) or flag(new, "RefuseManualStop") or flag(new, "X-OnlyManualStart"):
        return []
    return ["stop", "start"] if name.endswith(".service") and flag(new, "X-StopIfChanged", True) else ["restart"]


def main(action: str) -> int:
    if os.environ.get("NIXOS_NO_CHECK") != "1" and subprocess.call(["bash", "-eu", NEW / "pre-switch-checks", NEW, action]):
        return 1
    if action == "switch":
        subprocess.check_call(["ln", "-sfT", NEW, "/nix/var/nix/profiles/system"])
        subprocess.check_call(["sync", "-f", "/nix/var"])
    jobs = {name: jobs_for(name) for name in list_units("active,activating")}

    def run(job: str) -> bool:
        names = [name for name in jobs if job in jobs[name]]
        print(f"{job}: {' '.join(names)}", file=sys.stderr)
        return not names or subprocess.call(["systemctl", job, "--", *names]) == 0

    results = [run("stop")]
    subprocess.check_call([NEW / "activate"])
    systemctl("reset-failed")
    systemctl("daemon-reload")
    systemctl("restart", "sysinit-reactivation.target")
    results.append(subprocess.call(["systemd-tmpfiles", "--create", "--remove", "--exclude-prefix=/dev"]) in (0, os.EX_DATAERR, os.EX_CANTCREAT))
    results += [run("reload"), run("restart"), run("start")]
    time.sleep(0.25)  # the minimum time for which NixOS lets events settle
    crashing = [name for name in list_units("auto-restart") if systemctl("show", "-P", "ExecMainStatus", name).strip() != "0"]
    if failed := list_units("failed") + crashing:
        print(f"the following units failed: {' '.join(failed)}", file=sys.stderr)
    return 0 if all(results) and not failed else 4


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
