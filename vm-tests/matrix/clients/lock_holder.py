"""Opens and locks a file or disk once, then durably writes each number that it receives into that number's sector.

It exits at the first I/O error, so a lost lock or a stale file handle ends the service for good.
"""

import contextlib
import fcntl
import os
import socket
import sys

SECTOR = 512

descriptor = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT | os.O_DSYNC)
fcntl.lockf(descriptor, fcntl.LOCK_EX)
with socket.create_server(("127.0.0.1", 7000)) as server:
    while True:
        with server.accept()[0] as connection:
            if line := connection.recv(SECTOR):
                os.pwrite(descriptor, line.ljust(SECTOR, b"\0"), int(line) * SECTOR)
                with contextlib.suppress(ConnectionError):
                    connection.sendall(b"written\n")
