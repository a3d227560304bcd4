"""Runs inside a MariaDB primary whose standby does not answer: starts commits, runs a command that stops the server, and
prints the commits that were acknowledged.

    stalled_commits.py COMMAND...

The first two commits block the stages of the binary log, so the third leads a group with all the others. A shutdown ends
the sessions in the order of their age, or in reverse. The idle ones give the followers time to answer in either case.
"""

from __future__ import annotations

import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from databases.commit_writer import Mariadb

SESSIONS = 600


def main(*command: str) -> None:
    clients = [Mariadb(socket.create_connection(("127.0.0.1", 3306), timeout=60)) for _ in range(SESSIONS)]
    leaders = clients[SESSIONS // 2 :][:3]
    writers = [*leaders, *clients[:5], *clients[-5:]]
    with ThreadPoolExecutor(len(writers)) as pool:
        commits = {}
        for number, client in enumerate(writers, start=1000):
            commits[number] = pool.submit(client.commit, number)
            time.sleep(0.1)
        assert not any(commit.done() for commit in commits.values()), "the commits do not wait"
        subprocess.run(command, check=True)
    print("acknowledged:", [number for number, commit in commits.items() if commit.exception() is None])


if __name__ == "__main__":
    main(*sys.argv[1:])
