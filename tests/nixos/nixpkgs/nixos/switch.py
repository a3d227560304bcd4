#!/usr/bin/python3
"""Models switch-to-configuration. Exits with status 1 if a pre-switch check fails, and 4 if a unit fails."""

from __future__ import annotations

import json
import os
import random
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
    has_lost_drop_in = "@" in name and (OLD / UNITS / f"{name}.d").exists() and not (NEW / UNITS / f"{name}.d").exists()
    if new is None or has_lost_drop_in:
        return ["stop"] if flag(old, "X-StopOnRemoval", True) else []
    if name.endswith(".target"):
        start = [] if flag(new, "RefuseManualStart") or flag(new, "X-OnlyManualStart") else ["start"]
        return ["stop", *start] if flag(new, "X-StopOnReconfiguration") else start
    if old == new or name.endswith((".path", ".slice", ".socket")):
        return []
    if flag(new, "X-ReloadIfChanged") or {**old, "X-Reload-Triggers": []} == {**new, "X-Reload-Triggers": []}:
        return ["reload"]
    if not flag(new, "X-RestartIfChanged", True) or flag(new, "RefuseManualStop") or flag(new, "X-OnlyManualStart"):
        return []
    return ["stop", "start"] if name.endswith(".service") and flag(new, "X-StopIfChanged", True) else ["restart"]


def plan() -> dict[str, list[str]]:
    """Returns the jobs by unit. A socket-activated service stops with its socket, and only that starts again."""
    jobs = {name: jobs_for(name) for name in list_units("active,activating")}
    for name in [name for name in jobs if name.endswith(".service") and jobs[name] == ["stop", "start"]]:
        named = " ".join((read_unit(NEW, name) or {}).get("Sockets", [])).split()
        for socket in set(named or [name.removesuffix("service") + "socket"]) & set(jobs):
            if read_unit(NEW, socket):
                jobs |= {socket: ["stop", "start"], name: ["stop"]}
    return jobs


def run_each(job: str, names: list[str]) -> bool:
    """Queues each job on its own, in an order that differs between systems, and then waits for all."""
    random.Random(f"{OLD} {NEW}").shuffle(names)
    print(f"{job}: {' '.join(names)}", file=sys.stderr)
    calls = []
    for name in names:
        calls.append(subprocess.Popen(["systemctl", job, "--", name]))
        time.sleep(0.02)
    statuses = [call.wait() for call in calls]
    return not any(statuses)


def restart_addresses() -> None:
    """Stands for the network-addresses units, which delete the node's static addresses and add them again."""
    for link in json.loads(subprocess.check_output(["/usr/sbin/ip", "-json", "address", "show", "permanent", "scope", "global"])):
        for it in filter(None, link["addr_info"] if link.get("ifname", "").startswith("eth") else []):
            address = [f"{it['local']}/{it['prefixlen']}", "dev", link["ifname"]]
            subprocess.check_call(["/usr/sbin/ip", "address", "delete", *address])
            subprocess.check_call(["/usr/sbin/ip", "address", "replace", *address, *["nodad"] * (it["family"] == "inet6")])


def tmpfiles_rules(system: Path) -> list[str]:
    return [file.read_text() for file in sorted(system.glob("etc/tmpfiles.d/*"))]


def main(action: str) -> int:
    if os.environ.get("NIXOS_NO_CHECK") != "1" and subprocess.call(["bash", "-eu", NEW / "pre-switch-checks", NEW, action]):
        return 1
    if action == "switch":
        subprocess.check_call(["ln", "-sfT", NEW, "/nix/var/nix/profiles/system"])
        subprocess.check_call(["sync", "-f", "/nix/var"])
    jobs = plan()

    def run(job: str) -> bool:
        return run_each(job, [name for name in jobs if job in jobs[name]])

    results = [run("stop")]
    subprocess.check_call([NEW / "activate"])
    systemctl("daemon-reexec")
    systemctl("reset-failed")
    systemctl("daemon-reload")
    systemctl("restart", "sysinit-reactivation.target")
    if tmpfiles_rules(OLD) != tmpfiles_rules(NEW):
        results.append(subprocess.call(["systemd-tmpfiles", "--create", "--remove", "--exclude-prefix=/dev"]) in (0, os.EX_DATAERR, os.EX_CANTCREAT))
    results.append(run("reload"))
    if not (NEW / "nixos-version").exists():  # a host of real nixpkgs has the units themselves
        restart_addresses()
    results += [run("restart"), run("start")]
    time.sleep(0.25)  # the minimum time for which NixOS lets events settle
    crashing = [name for name in list_units("auto-restart") if systemctl("show", "-P", "ExecMainStatus", name).strip() != "0"]
    if failed := list_units("failed") + crashing:
        print(f"the following units failed: {' '.join(failed)}", file=sys.stderr)
    return 0 if all(results) and not failed else 4


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
