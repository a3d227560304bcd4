"""Negative controls: each breaks one rule on a real nginx cluster, in a way that hotspare cannot see. The oracle must notice."""

from __future__ import annotations

import time
from collections.abc import Callable

from .oracle import DETECTION_TIME, Rule
from .testbed import Node
from .trial import Trial
from .workload import ADDRESS


def second_instance(trial: Trial) -> None:
    standby = trial.other(trial.primary())
    standby.succeed("nginx; sleep 2; nginx -s stop")
    trial.wait(lambda: not trial.history.activity[standby.name][-1].value, Rule.RECOVERY, "nginx to exit")


def suspended_sender(trial: Trial) -> None:
    """A node whose nginx is frozen sends from the service address after its successor has started."""
    transparent = "s = socket(AF_INET, SOCK_DGRAM); s.setsockopt(SOL_IP, IP_TRANSPARENT, 1); s.setsockopt(SOL_SOCKET, SO_BROADCAST, 1)"

    def send_and_reconnect(node: Node) -> None:
        node.succeed(f"""python3 -c 'from socket import *; {transparent}; s.bind(("{ADDRESS}", 80)); s.sendto(b"", ("192.0.2.255", 9))'""")
        node.unblock()

    trial.fail_over(lambda node: node.block(), send_and_reconnect)


def unreplicated_data(trial: Trial) -> None:
    """Treats the access log, which stays on its node, as the service's data."""
    trial.switch_over()
    log = trial.primary().succeed(r"grep -oP 'GET /\?\K\d+' /var/log/nginx/access.log")
    trial.history.check_durable({int(number) for number in log.split()}, trial.started)


def disconnected_client(trial: Trial) -> None:
    trial.testbed["client"].block()
    time.sleep(DETECTION_TIME + 6)
    trial.testbed["client"].unblock()
    trial.wait_protected()


def prolonged_outage(trial: Trial) -> None:
    def switch_while_disconnected(node: Node) -> None:
        trial.testbed["client"].block()
        node.succeed("hotspare switchover")
        time.sleep(5)
        trial.testbed["client"].unblock()
        trial.testbed["client"].succeed("ip neighbour flush all")  # it has missed the gratuitous ARP

    trial.fail_over(switch_while_disconnected)


def broken_standby(trial: Trial) -> None:
    trial.other(trial.primary()).succeed("echo wrong page > /var/www/html/index.html")
    trial.takeover_timeout = 3
    trial.switch_over()


CONTROLS: dict[Rule, Callable[[Trial], None]] = {
    Rule.EXCLUSIVE: second_instance,
    Rule.DURABLE: unreplicated_data,
    Rule.KERNEL_STATE: suspended_sender,
    Rule.TRUTHFUL: disconnected_client,
    Rule.OUTAGE: prolonged_outage,
    Rule.TAKEOVER: broken_standby,  # last, because it leaves the service broken
}
