"""A router pair between the client and web1, which plays the provider's router and a server beyond it."""

from ..testbed import Testbed
from ..trial import Trial
from ..workload import Workload

SERVERS = ("203.0.113.200", "2001:db8:e::1")
REQUEST = " && ".join(f"curl -fsS -m 1 -o /dev/null {url}" for url in (f"http://{SERVERS[0]}/", f"'http://[{SERVERS[1]}]/'"))
DEFAULT_ROUTES = "ip route show default | grep 203.0.113.1 && ip -6 route show default | grep fe80::1"


def connect_provider(testbed: Testbed) -> None:
    """web1 has no route to the LAN's IPv4 network, so only translated requests get a reply."""
    testbed["web1"].succeed(
        "ip link set eth1 down",
        "ip address add 203.0.113.1/29 dev eth2",
        "ip address add 2001:db8:f::1/64 dev eth2 nodad",
        "ip address add fe80::1/64 dev eth2 nodad",
        "ip route add 2001:db8:1::/64 via 2001:db8:f::2",
        *(f"ip address add {server} dev lo" for server in SERVERS),
    )


def routes_live_with_their_addresses(trial: Trial) -> None:
    primary = trial.primary()
    standby = trial.other(primary)
    primary.succeed("hotspare pause", "ip link set eth2 down")
    primary.fail("ip route show default | grep .", "ip -6 route show default | grep .")
    primary.succeed("ip link set eth2 up")
    primary.wait_until_succeeds(DEFAULT_ROUTES, 3)
    primary.succeed("hotspare resume")
    trial.expect_primary(primary)
    trial.record_outage(trial.started)
    primary.succeed("ip route del default; ip -6 route del default")
    primary.wait_until_succeeds(DEFAULT_ROUTES, 3)
    # The same link-local address on another interface is not the group's.
    standby.succeed("ip link add other type veth; ip address add fe80::1/64 dev other")
    trial.switch_over()
    primary.fail("ip route show default | grep .", "ip -6 route show default | grep .", "ip address show to fe80::1 | grep .")
    trial.isolate_primary()
    standby.succeed("ip address show dev other | grep fe80::1/64")


WORKLOAD = Workload(
    title="Router pair",
    request=REQUEST,
    crash="systemctl kill --signal=KILL cluster-address-3.service",
    forwards=True,
    test_packages={"web1": "nginx"},
    before_guide=connect_provider,
    extra_check=routes_live_with_their_addresses,
    omitted_faults=("hang",),
)
