#!/usr/bin/python3 -IS
"""Replaces the programs of nixpkgs. A server records its starts and stops in its state directory, and a tool succeeds."""

import os
import signal
import socket
import sys
import time

NAME = os.path.basename(sys.argv[0])
ARGUMENTS = sys.argv[1:]
SERVERS = ("caddy run", "forgejo web", "grafana server", "hass --config", "jellyfin", "machine-learning", "nsncd", "postgres", "prometheus",
           "redis-server", "server", "traefik", "uptime-kuma-server", "vaultwarden")
STOP_SIGNALS = {signal.SIGINT, signal.SIGQUIT, signal.SIGTERM}
LEASED_ADDRESS = "198.51.100.1/24 dev eth2"


def record(event: str) -> None:
    for directory in (os.environ.get("STATE_DIRECTORY", "").split(":")[0], os.getcwd(), os.environ.get("HOME", "")):
        if directory.startswith("/var/lib/") and os.access(directory, os.W_OK):
            with open(f"{directory}/{NAME}.history", "a", buffering=1) as history:
                history.write(f"{event} {socket.gethostname()}\n")
                os.fsync(history)
            return


def serve() -> None:
    record("start")
    if address := os.environ.get("NOTIFY_SOCKET"):
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"READY=1", address)
    signal.sigwait(STOP_SIGNALS)
    record("stop")


def lease_address() -> None:
    """Like dhcpcd, gets the address some time after its start, and removes it when it stops."""
    time.sleep(0.5)
    if os.system(f"/usr/sbin/ip link set eth2 up && /usr/sbin/ip address replace {LEASED_ADDRESS}"):
        sys.exit(1)
    if child := os.fork():
        with open("/run/dhcpcd/pid", "w") as file:
            file.write(f"{child}\n")
        return
    signal.sigwait(STOP_SIGNALS)
    os.system(f"/usr/sbin/ip address delete {LEASED_ADDRESS}")


signal.pthread_sigmask(signal.SIG_BLOCK, {*STOP_SIGNALS, signal.SIGHUP})
if any([NAME, *ARGUMENTS][: len(server.split())] == server.split() for server in SERVERS):
    serve()
elif NAME == "dhcpcd" and "--config" in ARGUMENTS:
    lease_address()
elif NAME == "envsubst":
    os.execv("/usr/bin/cat", ["cat", ARGUMENTS[1]])
elif NAME == "resolvconf":
    os.makedirs("/run/resolvconf", exist_ok=True)
    open("/etc/resolv.conf", "a").close()
