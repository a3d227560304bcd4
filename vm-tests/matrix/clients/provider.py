"""A stand-in for the API of Hetzner Cloud. It routes a floating address through this machine to one server, and keeps a DNS record.

It fails while /run/provider-broken exists, and lists the calls in /run/provider-calls.
"""

import json
import os
import socket
import subprocess
from typing import TextIO

SERVERS = ["witness", "alpha", "beta"]
ADDRESS, RECORD = "/v1/floating_ips/4711", "/v1/zones/example.org/rrsets/www/A"
state: dict[str, object] = {ADDRESS: {"floating_ip": {"server": None}}, RECORD: {"rrset": {"records": [{"value": "203.0.113.1"}]}}}


def handle(request: TextIO) -> tuple[int, object]:
    method, target, _ = request.readline().split()
    headers = dict(line.split(": ", 1) for line in iter(lambda: request.readline().strip(), ""))
    body = json.loads(request.read(int(headers.get("Content-Length", "0"))) or "{}")
    with open("/run/provider-calls", "a") as calls:
        print(method, target, file=calls)
    if os.path.exists("/run/provider-broken"):
        return 503, {}
    if headers.get("Authorization") != "Bearer TOKEN":
        return 401, {}
    if (name := target.removeprefix("/v1/servers?name=")) in SERVERS:
        is_owner = state[ADDRESS] == {"floating_ip": {"server": SERVERS.index(name)}}
        network = {"ipv4": {"ip": socket.gethostbyname(name)}, "floating_ips": [4711] if is_owner else []}
        return 200, {"servers": [{"id": SERVERS.index(name), "public_net": network}]}
    if (method, target) == ("POST", f"{ADDRESS}/actions/assign"):
        subprocess.run(["ip", "route", "replace", "203.0.113.7", "via", socket.gethostbyname(SERVERS[body["server"]])], check=True)
        state[ADDRESS] = {"floating_ip": body}
    elif (method, target) == ("POST", f"{RECORD}/actions/set_records"):
        state[RECORD] = {"rrset": body}
    else:
        return (200, state[target]) if target in state else (404, {})
    return 201, {"action": {"status": "running"}}


with socket.create_server(("", 80)) as listener:
    while True:
        connection, _ = listener.accept()
        connection.settimeout(0.5)  # a client may lose power or its network in the middle of a request
        try:
            with connection, connection.makefile() as stream:
                status, reply = handle(stream)
                body = json.dumps(reply)
                connection.sendall(f"HTTP/1.0 {status} -\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        except (OSError, ValueError) as error:
            print(error, flush=True)
