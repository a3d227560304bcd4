# Times a power cut and the healing of a split, for keepalived and then for an address pair, both with their defaults.
# lab-packages: openssh-server haproxy
import random
import time
from statistics import median

from comparison import ROUNDS
from fixtures import keepalived_pair
from fixtures.keepalived_pair import HAS_ADDRESS, await_holder


def measure(winner, loser, settle):
    """alpha has the address before each fault. The client stays with the node that will lose it."""
    times = {"power cut": [], "healing": []}
    for _ in range(ROUNDS):
        settle()
        time.sleep(3 + random.random())
        began = time.monotonic()
        alpha.crash()
        await_holder(client, beta, alpha)
        times["power cut"].append(time.monotonic() - began)
        alpha.start()
        settle()
        winner.block()
        beta.wait_until_succeeds(HAS_ADDRESS)
        time.sleep(7 + random.random())
        winner.unblock()
        times["healing"].append(await_holder(client, winner, loser, 90))
    return times


def switch_back():
    alpha.wait_until_succeeds("hotspare status")
    alpha.succeed("hotspare switchover --to alpha")
    beta.wait_until_succeeds("hotspare status")


client.start()
keepalived_pair.start(alpha, beta)
theirs = measure(alpha, beta, lambda: await_holder(client, alpha, beta))
alpha.succeed("hotspare setup alpha beta --adopt --address 192.0.2.100/24 --address-failover --check haproxy")
ours = measure(beta, alpha, switch_back)
for fault, own in ours.items():
    other = theirs[fault]
    print(f"{fault}: hotspare {median(own):.2f} ({max(own):.2f}) s, keepalived {median(other):.2f} ({max(other):.2f}) s, ratio {median(own) / median(other):.2f}")
t.assertLess(max(ours["healing"]), 2)
