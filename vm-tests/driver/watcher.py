"""A client for long scenarios. It sends ten requests a second, which costs far less CPU time than lab-client."""

from __future__ import annotations

from collections import Counter

from nspawn import Nspawn


def start_watching(client: Nspawn) -> None:
    loop = "while :; do curl -sf -m 2 http://vip/who || echo failed; sleep 0.1; done > /tmp/answers"
    client.succeed(f"systemd-run -q --unit=watcher sh -c '{loop}'")
    client.wait_until_succeeds("test -s /tmp/answers")


def stop_watching(client: Nspawn) -> Counter[str]:
    """Returns the number of answers from each node. Requests that failed or took over two seconds count as "failed"."""
    client.succeed("systemctl stop watcher")
    return Counter(client.succeed("cat /tmp/answers").split())
