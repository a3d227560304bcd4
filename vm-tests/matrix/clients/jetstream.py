"""A JetStream client on top of libnats, because Debian has no NATS command-line tool: `URL create|list|NUMBER`."""

import base64
import ctypes
import json
import sys

nats = ctypes.CDLL("libnats.so.3.10")
nats.natsMsg_GetData.restype = ctypes.c_char_p
connection = ctypes.c_void_p()


def request(subject: str, body: object) -> dict:
    message = ctypes.c_void_p()
    if status := nats.natsConnection_RequestString(ctypes.byref(message), connection, subject.encode(), json.dumps(body).encode(), ctypes.c_int64(5000)):
        sys.exit(f"the request to {subject} failed with status {status}")
    reply = json.loads(nats.natsMsg_GetData(message))
    if "error" in reply:
        sys.exit(f"the request to {subject} failed: {reply['error']}")
    return reply


url, action = sys.argv[1:]
if nats.natsConnection_ConnectTo(ctypes.byref(connection), url.encode()):
    sys.exit("cannot connect")
if action == "create":
    request("$JS.API.STREAM.CREATE.orders", {"name": "orders", "storage": "file"})
elif action == "list":
    for sequence in range(1, request("$JS.API.STREAM.INFO.orders", {})["state"]["last_seq"] + 1):
        print(base64.b64decode(request("$JS.API.STREAM.MSG.GET.orders", {"seq": sequence})["message"]["data"]).decode())
else:
    request("orders", int(action))
