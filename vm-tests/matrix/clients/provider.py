"""A mock of a hosting provider's API, which routes a floating address through this machine to one server.

It fails while /run/provider-broken exists.
"""

import os
import socket
import subprocess
from typing import TextIO

servers: dict[str, str] = {}


def handle(request: TextIO) -> tuple[int, str]:
    method, target, _ = request.readline().split()
    headers = list(iter(lambda: request.readline().strip(), ""))
    if os.path.exists("/run/provider-broken"):
        return 503, ""
    if "Authorization: Bearer TOKEN" not in headers:
        return 401, ""
    address, _, server = target.removeprefix("/addresses/").partition("?server=")
    if method == "PUT":
        subprocess.run(["ip", "route", "replace", address, "via", socket.gethostbyname(server)], check=True)
        servers[address] = server
    return 200, servers.get(address, "")


with socket.create_server(("", 80)) as listener:
    while True:
        connection, _ = listener.accept()
        connection.settimeout(0.5)  # a client may lose power or its network in the middle of a request
        try:
            with connection, connection.makefile() as stream:
                status, body = handle(stream)
                connection.sendall(f"HTTP/1.0 {status} -\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        except (OSError, ValueError) as error:
            print(error, flush=True)
