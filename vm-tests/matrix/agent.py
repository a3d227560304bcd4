"""Runs inside each test machine and answers the oracle's requests, one JSON object per line.

Each argument is a serial port or a Unix socket path, so the agent stays reachable during network faults.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import socket
import subprocess
import sys
import threading

PF_KTHREAD = 0x200000
# System calls are expensive in user-mode Linux, and most processes are kernel threads, whose titles are read only once.
kernel_threads: dict[str, str] = {}
SIGKILL_BIT = 1 << 8
# The user time of each frozen or killed process when it was first seen in that state.
halted_at: dict[str, int] = {}


def read(path: str) -> str:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        return b"".join(iter(lambda: os.read(descriptor, 1 << 16), b"")).replace(b"\0", b" ").decode(errors="replace").strip()
    finally:
        os.close(descriptor)


def title(pid: str) -> str:
    """Returns the command line, `[name]` for a kernel thread, and nothing for a process that is exiting."""
    if known := kernel_threads.get(pid) or read(f"/proc/{pid}/cmdline"):
        return known
    name, _, fields = read(f"/proc/{pid}/stat").partition("(")[2].rpartition(")")
    if int(fields.split()[6]) & PF_KTHREAD and name != "kthreadd":  # a new thread briefly has the name of its parent
        return kernel_threads.setdefault(pid, f"[{name}]")
    return ""


def is_halted(pid: str) -> bool:
    """Whether the process is killed or in a frozen slice, and has used no time in user mode since."""
    fields = read(f"/proc/{pid}/stat").rpartition(")")[2].split()
    group = re.search(r"0::(/cluster.slice/[^/]+)", read(f"/proc/{pid}/cgroup"))
    if not int(fields[28]) & SIGKILL_BIT and not (group and read(f"/sys/fs/cgroup{group[1]}/cgroup.freeze") == "1"):
        halted_at.pop(pid, None)
        return False
    return int(fields[11]) <= halted_at.setdefault(pid, int(fields[11])) + 1  # the kernel rounds to ticks


def find_processes(pattern: str) -> list[str]:
    pids = list(filter(str.isdigit, os.listdir("/proc")))
    for pid in kernel_threads.keys() - pids:
        del kernel_threads[pid]
    found = []
    for pid in pids:
        with contextlib.suppress(OSError, IndexError):
            if match := re.match(pattern, title(pid)):
                found.append("halted" if is_halted(pid) else f"process {pid} ({match[0]})")
    return found


def run(command: str) -> tuple[bool, str]:
    done = subprocess.run(command, shell=True, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    output = done.stdout + done.stderr if done.returncode else done.stdout
    return done.returncode == 0, output.decode(errors="replace").strip()


def find_activity(request: dict[str, str]) -> list[str]:
    found = find_processes(request["processes"]) if request["processes"] else []
    if re.search(rf" {re.escape(request['address'])}\s+/32 host LOCAL", read("/proc/net/fib_trie")):
        found.append("address")
    if request["test"] and run(request["test"])[0]:
        found.append("test")
    return found


def open_endpoint(path: str) -> int:
    if path.startswith("/dev/"):
        port = os.open(path, os.O_RDWR | os.O_NOCTTY)
        subprocess.run(["stty", "raw", "-echo"], stdin=port, check=True)
        return port
    with contextlib.suppress(FileNotFoundError):
        os.unlink(path)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(path)
        listener.listen()
        return listener.accept()[0].detach()


def serve(path: str) -> None:
    endpoint = open_endpoint(path)
    with open(endpoint) as requests, open(os.dup(endpoint), "w") as replies:
        print("ready", file=replies, flush=True)
        for line in requests:
            request = json.loads(line)
            reply = run(request["run"]) if "run" in request else find_activity(request)
            print(json.dumps(reply), file=replies, flush=True)


if __name__ == "__main__":
    for argument in sys.argv[1:]:
        threading.Thread(target=serve, args=(argument,)).start()
