# Status names a slow disk on either node, and replication leaves a slow or lossy link without losing a write.
# lab-slow: yes
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"; outage-budget "6s"
import json

from fixtures.impairments import lossy_ports, slow_backing
from machine import until
from volumes import make_copies, nothing_is_lost, wait_equal, wait_writes

NETWORK_OF_LINK = {"192.0.2.2": 1, "198.51.100.2": 2}
LOSSY = "loses about"


def network_in_use() -> int:
    """Returns 0 while the replicas are not connected."""
    link = json.loads(alpha.succeed("hotspare-replicate status data --json"))["copies"][0]["link"]
    return NETWORK_OF_LINK.get(link, 0)


def expect_move(network: int, problem: str) -> None:
    assert until(lambda: network_in_use() == 3 - network or None, 120, 1), f"replication stayed on network {network}"
    # A few losses in a row stall the connection, which then reconnects over the other link before this one is rated.
    has_stalled = problem == LOSSY and alpha.execute("journalctl -u hotspare-replicate@data -g 'not responding; disconnected'")[0] == 0
    notice = "link" if has_stalled else "volume data changed links because link"
    log.info(beta.wait_until_succeeds(f"hotspare status | grep '{notice} .* {problem}'", timeout=60))
    wait_writes(alpha)


make_copies(alpha, beta)
start_all()
wait_equal(alpha, beta)

for node in (beta, alpha):
    with subtest(f"a slow disk on {node.name}"):
        with slow_backing(node):
            witness.wait_until_succeeds(f"(hotspare status || true) | grep 'the disk of volume data is slow on {node.name}'", timeout=60)
            log.info(beta.fail("hotspare status") + alpha.succeed("hotspare-replicate status data"))
        beta.wait_until_succeeds("hotspare status", timeout=60)

with subtest("a link with little bandwidth"):
    network = network_in_use()
    alpha.succeed(f"tc qdisc add dev eth{network} root tbf rate 10mbit burst 16k latency 200ms")
    expect_move(network, "is far slower")
    alpha.succeed(f"tc qdisc del dev eth{network} root")
    for node in (alpha, beta):  # until then, a restarted engine leaves the link again
        node.wait_until_succeeds("hotspare-heartbeat listen --once --json | jq -se 'flatten | all(.quality.slow == false)'", timeout=60)

with subtest("a link that loses packets in one direction"):
    for node in (alpha, beta):  # the connecting node forgets the slow link
        node.succeed("systemctl restart hotspare-replicate@data")
        wait_equal(alpha, beta)
    network = network_in_use()
    with lossy_ports([alpha], network, 8, ("iifname",)):
        expect_move(network, LOSSY)

with subtest("the standby has every write"):
    wait_equal(alpha, beta)
    number = wait_writes(alpha)
    alpha.crash()
    wait_writes(beta)
    nothing_is_lost(beta, number)
