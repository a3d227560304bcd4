"""A NATS JetStream client for the stream `orders`: `jetstream.py SERVER create|publish NUMBER|read`."""

from __future__ import annotations

import json
import os
import socket
import sys

INBOX = f"inbox.{os.getpid()}"  # concurrent clients must not receive each other's replies

server, command, *arguments = sys.argv[1:]
stream = socket.create_connection((server, 4222)).makefile("rwb")


def send(text: str) -> None:
    stream.write(f"{text}\r\n".encode())
    stream.flush()


def receive() -> str:
    """Returns the payload of the next message."""
    while line := stream.readline():
        if line.startswith(b"MSG "):
            return stream.read(int(line.split()[-1]) + 2).decode().strip()
        if line.startswith(b"PING"):
            send("PONG")
        if line.startswith(b"-ERR"):
            sys.exit(line.decode())
    sys.exit("the server closed the connection")


def request(subject: str, payload: str) -> dict[str, int]:
    send(f"PUB {subject} {INBOX} {len(payload)}\r\n{payload}")
    reply: dict[str, int] = json.loads(receive())
    if "error" in reply:
        sys.exit(str(reply))
    return reply


send('CONNECT {"verbose": false, "user": "shop", "pass": "secret"}')
send(f"SUB {INBOX} 1")
if command == "create":
    request("$JS.API.STREAM.CREATE.orders", json.dumps({"name": "orders", "subjects": ["orders"], "storage": "file"}))
elif command == "publish":
    request("orders", arguments[0])
else:
    config = {"deliver_subject": f"{INBOX}.messages", "ack_policy": "none", "mem_storage": True, "inactive_threshold": 30 * 10**9}
    pending = request("$JS.API.CONSUMER.CREATE.orders", json.dumps({"stream_name": "orders", "config": config}))["num_pending"]
    send(f"SUB {INBOX}.messages 2")
    print(*(receive() for _ in range(pending)))
