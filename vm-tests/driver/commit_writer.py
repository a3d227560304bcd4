"""Runs inside a test machine: commits one row after another to PostgreSQL, and logs each acknowledged row with its time.

    commit_writer.py FIRST_ID LOG HOST...
"""

from __future__ import annotations

import itertools
import socket
import struct
import sys
import time
from typing import BinaryIO


def await_ready(server: BinaryIO) -> None:
    """Reads messages until the server is ready for a query. A warning means that the commit was not replicated."""
    while len(head := server.read(5)) == 5:
        body = server.read(struct.unpack("!i", head[1:])[0] - 4)
        if head[:1] in (b"E", b"N"):
            raise OSError(body)
        if head[:1] == b"Z":
            return
    raise OSError("the connection was closed")


def main(first: str, path: str, *hosts: str) -> None:
    numbers = itertools.count(int(first))
    with open(path, "a", buffering=1) as log:
        for host in itertools.cycle(hosts):
            try:
                with socket.create_connection((host, 5432), timeout=0.2) as connection, connection.makefile("rb") as server:
                    # A commit may wait for as long as the server's kernel answers.
                    connection.settimeout(None)
                    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
                    for option, value in ((socket.TCP_KEEPIDLE, 1), (socket.TCP_KEEPINTVL, 1), (socket.TCP_USER_TIMEOUT, 500)):
                        connection.setsockopt(socket.IPPROTO_TCP, option, value)
                    startup = b"\0\3\0\0user\0shop\0database\0shop\0\0"
                    connection.sendall(struct.pack("!i", len(startup) + 4) + startup)
                    await_ready(server)
                    for number in numbers:
                        query = f"INSERT INTO orders VALUES ({number})\0".encode()
                        connection.sendall(b"Q" + struct.pack("!i", len(query) + 4) + query)
                        await_ready(server)
                        print(number, time.monotonic(), file=log)
                        time.sleep(0.02)
            except OSError:
                time.sleep(0.05)


if __name__ == "__main__":
    main(*sys.argv[1:])
