"""nginx behind an address that web1, the provider's router, moves when its mock API is called."""

import threading
import time

from ..oracle import Rule, Violation
from ..testbed import CLIENTS, Node, Testbed
from ..trial import Trial
from ..workload import VOTERS, Workload

ADDRESS, ROUTER = "203.0.113.7", "192.0.2.11"
BROKEN = "/run/provider-broken"
API_OUTAGE = 8
ESCALATION = 120
GATEWAY_UNIT = f"""[Unit]
Before=network.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip route replace default via {ROUTER}
[Install]
WantedBy=multi-user.target
"""


def start_provider(testbed: Testbed) -> None:
    testbed["web1"].succeed(
        "sysctl net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth1.send_redirects=0",
        f"systemd-run --unit=provider python3 {CLIENTS}/provider.py",
    )
    for name in (*VOTERS, "client"):
        testbed[name].copy_text("/etc/systemd/system/gateway.service", GATEWAY_UNIT)
        testbed[name].copy_text("/etc/systemd/system.conf", f"[Manager]\nDefaultEnvironment=HCLOUD_ENDPOINT=http://{ROUTER}/v1\n")
        testbed[name].succeed("systemctl daemon-reexec; systemctl enable --now gateway")


def expect_outage(trial: Trial, at_least: float, at_most: float) -> None:
    if not at_least <= (outage := trial.outages[-1].at_most) <= at_most:
        raise Violation(Rule.WORKLOAD, f"the outage took {outage:.1f} s instead of {at_least} to {at_most} s")


def address_survives_provider_faults(trial: Trial) -> None:
    provider = trial.testbed["web1"]

    def cut_power_during_api_outage(node: Node) -> None:
        provider.succeed(f"touch {BROKEN}")
        threading.Timer(API_OUTAGE, provider.succeed, [f"rm {BROKEN}"]).start()
        node.crash()

    trial.fail_over(cut_power_during_api_outage, lambda node: node.start())
    expect_outage(trial, API_OUTAGE - 1, 2 * API_OUTAGE + 3)  # the pause between two calls doubles

    # The request of the previous primary arrives late.
    primary, since = trial.primary(), time.monotonic()
    trial.other(primary).succeed(f"HCLOUD_ENDPOINT=http://{ROUTER}/v1 HOTSPARE_NODE=$(hostname) attach-address")
    trial.expect_primary(primary)
    trial.record_outage(since)
    expect_outage(trial, 0, 7)

    # An API outage that outlasts every timeout is reported, and costs no request.
    first = len(trial.history.requests)
    provider.succeed(f"touch {BROKEN}")
    statuses = trial.history.statuses[primary.name]
    trial.wait(lambda: f"cannot verify {ADDRESS}" in str(statuses[-1].value.reasons), Rule.TRUTHFUL, "a warning", 45)
    time.sleep(ESCALATION + 2)
    provider.succeed(f"rm {BROKEN}")
    trial.expect_primary(primary)
    if failed := [it.value for it in trial.history.requests[first:] if it.value.output != primary.name]:
        raise Violation(Rule.STABLE, f"requests failed during the API outage: {failed[:3]}")

    # A node whose token is wrong lets the other one try again.
    standby, since = trial.other(primary), time.monotonic()
    standby.succeed("sed -i s/TOKEN/EXPIRED/ /etc/provider-token")
    primary.fail("hotspare switchover", timeout=ESCALATION + 120)
    trial.expect_primary(primary)
    standby.succeed("sed -i s/EXPIRED/TOKEN/ /etc/provider-token")
    trial.record_outage(since)
    expect_outage(trial, ESCALATION, ESCALATION + 20)


WORKLOAD = Workload(
    title="Provider address",
    request=f"curl -fsS -m 1 http://{ADDRESS}/?$N",
    address=ADDRESS,
    names_node=True,
    processes="nginx: (master|worker)",
    test_packages={"web1": ""},
    before_guide=start_provider,
    extra_check=address_survives_provider_faults,
)
