"""A MongoDB client for the collection `orders`: `mongodb.py SERVER write|read`.

`write` keeps the driver's connection pool, as an application does, and inserts each number that it receives on port 7000.
"""

import contextlib
import socket
import sys

import pymongo  # type: ignore[import-not-found]

address, command = sys.argv[1:]
orders = pymongo.MongoClient(f"mongodb://admin:secret@{address}/?journal=true&connectTimeoutMS=500").shop.orders
if command == "read":
    print(*orders.distinct("_id"))
    sys.exit()
with socket.create_server(("127.0.0.1", 7000)) as server:
    while True:
        with server.accept()[0] as connection, contextlib.suppress(ConnectionError, pymongo.errors.PyMongoError), pymongo.timeout(0.9):
            orders.insert_one({"_id": int(connection.recv(32))})
            connection.sendall(b"written\n")
