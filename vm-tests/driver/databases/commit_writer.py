"""Runs inside a test machine: commits one row after another, and logs each acknowledged row with its time and whether
the database has promised to keep it.

    commit_writer.py PORT FIRST_ID LOG HOST...
"""

from __future__ import annotations

import itertools
import socket
import struct
import sys
import time


class Client:
    """Speaks just enough of a database's protocol. Any error is an OSError."""

    def __init__(self, connection: socket.socket) -> None:
        self.send, self.input = connection.sendall, connection.makefile("rb")
        self.log_in()

    def read(self, count: int) -> bytes:
        if len(data := self.input.read(count)) < count:
            raise OSError("the connection was closed")
        return data

    def log_in(self) -> None:
        raise NotImplementedError

    def commit(self, number: int) -> bool:
        raise NotImplementedError


class Postgresql(Client):
    def await_ready(self) -> None:
        """Reads messages until the server is ready for a query. A warning means that the commit was not replicated."""
        while True:
            kind, length = struct.unpack("!ci", self.read(5))
            body = self.read(length - 4)
            if kind in (b"E", b"N"):
                raise OSError(body)
            if kind == b"Z":
                return

    def log_in(self) -> None:
        startup = b"\0\3\0\0user\0shop\0database\0shop\0\0"
        self.send(struct.pack("!i", len(startup) + 4) + startup)
        self.await_ready()

    def commit(self, number: int) -> bool:
        query = f"INSERT INTO orders VALUES ({number})\0".encode()
        self.send(b"Q" + struct.pack("!i", len(query) + 4) + query)
        self.await_ready()
        return True


class Mariadb(Client):
    def receive(self) -> bytes:
        return self.read(int.from_bytes(self.read(4)[:3], "little"))

    def request(self, sequence: int, body: bytes) -> None:
        self.send(len(body).to_bytes(3, "little") + bytes([sequence]) + body)
        if (reply := self.receive())[0] != 0:
            raise OSError(reply)

    def log_in(self) -> None:
        self.receive()
        with_database, protocol_41, secure_connection = 0x8, 0x200, 0x8000
        self.request(1, struct.pack("<IIB23x", 1 | with_database | protocol_41 | secure_connection, 1 << 24, 45) + b"shop\0\0shop\0")

    def commit(self, number: int) -> bool:
        self.request(0, f"\3INSERT INTO orders VALUES ({number})".encode())
        return True


class Valkey(Client):
    def request(self, command: str, lines: int = 1) -> bytes:
        self.send(f"{command}\r\n".encode())
        for _ in range(lines):
            if not (reply := self.input.readline()).endswith(b"\n") or reply.startswith(b"-"):
                raise OSError(reply)
        return reply.strip()

    def log_in(self) -> None:
        self.request("AUTH secret")

    def commit(self, number: int) -> bool:
        self.request(f"SADD orders {number}")
        return self.request("WAITAOF 1 1 100", lines=3) == b":1"


CLIENTS = {5432: Postgresql, 3306: Mariadb, 6379: Valkey}


def main(port: str, first: str, path: str, *hosts: str) -> None:
    numbers = itertools.count(int(first))
    with open(path, "a", buffering=1) as log:
        for host in itertools.cycle(hosts):
            try:
                with socket.create_connection((host, int(port)), timeout=0.2) as connection:
                    # A commit may wait for as long as the server's kernel answers.
                    connection.settimeout(None)
                    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
                    for option, value in ((socket.TCP_KEEPIDLE, 1), (socket.TCP_KEEPINTVL, 1), (socket.TCP_USER_TIMEOUT, 500)):
                        connection.setsockopt(socket.IPPROTO_TCP, option, value)
                    client = CLIENTS[int(port)](connection)
                    with client.input:
                        for number in numbers:
                            promised = client.commit(number)
                            print(number, time.monotonic(), int(promised), file=log)
                            time.sleep(0.02)
            except OSError:
                time.sleep(0.05)


if __name__ == "__main__":
    main(*sys.argv[1:])
