"""LVS by direct routing, with two directors and three backends."""

from ..oracle import Rule
from ..trial import Trial
from ..workload import ADDRESS, CANDIDATES, Workload


def table_follows_backends(trial: Trial) -> None:
    def expect(*backends: str) -> None:
        trial.primary().wait_until_succeeds(f"test $(grep -c Route /proc/net/ip_vs) = {len(backends)}", 15)
        requests = trial.history.requests
        first = len(requests)

        def balanced() -> bool:
            return len(requests) >= first + 9 and {it.value.output for it in requests[-9:]} == set(backends)

        trial.wait(balanced, Rule.WORKLOAD, f"nine replies in a row from exactly {backends}", 15)

    expect("web1", "web2", "web3")
    trial.testbed["web2"].succeed("systemctl stop nginx")
    expect("web1", "web3")
    trial.isolate_primary()
    expect("web1", "web3")
    trial.testbed["web2"].succeed("systemctl start nginx")
    expect("web1", "web2", "web3")


WORKLOAD = Workload(
    title="LVS",
    request=f"curl -fsS -m 1 http://{ADDRESS}/",
    processes="/usr/bin/perl .*ldirectord.* start",
    kernels=CANDIDATES,
    extra_check=table_follows_backends,
    omitted_faults=("hang",),
)
