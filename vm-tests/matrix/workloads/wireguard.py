"""WireGuard, with a ping through the tunnel per request. The client uses wireguard-go, so the host's kernel needs no WireGuard."""

from ..kernel_state import outlive_lease
from ..oracle import Rule, Violation
from ..testbed import Testbed
from ..trial import Trial
from ..workload import ADDRESS, CANDIDATES, Workload

HANDSHAKE_DELAY = 15  # WireGuard's KEEPALIVE_TIMEOUT plus REKEY_TIMEOUT


def connect_client(testbed: Testbed) -> None:
    testbed["client"].copy_text("/etc/wireguard/office.conf", testbed["alpha"].succeed("cat /root/office.conf"))
    testbed["client"].succeed("systemctl start wg-quick@office")


def client_keeps_the_service_address(trial: Trial) -> None:
    """The old primary keeps sending through the tunnel while it loses the service address."""
    old = trial.primary()
    old.succeed("systemd-run --unit=traffic ping -q -i 0.1 10.8.0.2")
    with trial.collect():
        trial.switch_over()
    old.succeed("systemctl stop traffic")
    if f"{ADDRESS}:51820" not in (endpoints := trial.testbed["client"].succeed("wg show office endpoints")):
        raise Violation(Rule.WORKLOAD, f"the client has moved to another endpoint: {endpoints}")

    outlive_lease(trial, lambda node: node.execute("ping -q -i 0.2 -w 3 10.8.0.2"))
    trial.testbed["client"].succeed("systemctl restart wg-quick@office")  # it has followed the negative control
    trial.wait_protected()


WORKLOAD = Workload(
    title="WireGuard",
    request="ping -q -c 1 -W 1 10.8.0.1 > /dev/null",
    active_test="test -d /sys/class/net/wg0",
    kernel_state="^test$",
    kernel_port=51820,
    crash="ip link set wg0 down",
    client_delay=HANDSHAKE_DELAY,
    test_packages={"client": "wireguard-tools wireguard-go"},
    kernels=CANDIDATES,
    after_guide=connect_client,
    extra_check=client_keeps_the_service_address,
    omitted_faults=("hang",),
)
