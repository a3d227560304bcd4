"""Drives clients/lock_holder.py."""

from ..testbed import CLIENTS, Testbed

REQUEST = """bash -c 'exec 3<>/dev/tcp/127.0.0.1/7000 && echo $0 >&3 && read -t 1 <&3' $N"""
# The kernel's clients reconnect with exponential backoff.
CLIENT_DELAY = 10


def start(testbed: Testbed, path: str) -> None:
    testbed["client"].succeed(f"systemd-run --unit=lock-holder python3 {CLIENTS}/lock_holder.py {path}")


def stored(path: str) -> str:
    """Returns a command that reads the numbers from the server, past the client's page cache."""
    return rf"dd if={path} iflag=direct bs=1M count=4 status=none | tr -d '\0'"
