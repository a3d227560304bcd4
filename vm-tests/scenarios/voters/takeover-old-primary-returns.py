# A takeover is refused while the service address answers. If it is forced, the old primary yields when it returns.
# lab-config: outage-budget "5s"; volume "data" { backing "/var/lib/data.img"; frontend "socket"; }
# lab-packages: libnbd-bin
# lab-unhealthy: alpha has saved the writes that it acknowledged alone
from manual_pair import TAKEOVER, configure, epoch, wait_for_status
from volumes import SOCKET, make_copies, wait_equal


def write(node, word):
    node.succeed(f"echo {word} > /root/block; truncate -s 4096 /root/block")
    node.succeed(f"nbdcopy --flush /root/block 'nbd+unix:///?socket={SOCKET}'", timeout=90)


def firewall(*matches):
    """Replaces alpha's rules for both directions in one transaction."""
    rules = ["add table inet cut", "flush table inet cut"]
    for hook, interface in (("input", "iif"), ("output", "oif")):
        rules.append(f"add chain inet cut {hook} {{ type filter hook {hook} priority 0; }}")
        rules += [f"add rule inet cut {hook} {interface} != lo {match} drop" for match in matches]
    alpha.succeed(f"nft '{'; '.join(rules)}'")


configure(alpha, beta, witness)
make_copies(alpha, beta)
alpha.wait_for_unit("cluster-up.service", timeout=120)
wait_equal(alpha, beta)

with subtest("a firewall hides the primary, but its address answers"):
    firewall("meta l4proto { tcp, udp, icmp }")
    write(alpha, "alpha-alone")
    wait_for_status(beta, "--takeover-from alpha")
    t.assertIn("still answers, from", beta.fail(f"{TAKEOVER} 2>&1"))
    beta.fail("systemctl is-active cluster-up.service")

with subtest("the operator overrules that"):
    beta.succeed(f"{TAKEOVER} --ignore-address")
    beta.wait_for_unit("cluster-up.service", timeout=90)
    write(beta, "beta-after-takeover")
    term = beta.get_unit_property("cluster-lease.service", "InvocationID")

with subtest("the other voter's reply stops the old primary, without a hello or a replication session"):
    firewall("meta l4proto tcp", "udp sport 7402 udp dport 7402")
    alpha.wait_until_fails("systemctl is-active cluster-lease.service", timeout=20)

with subtest("the new primary keeps its term and its writes"):
    firewall()
    wait_equal(beta, alpha)
    t.assertEqual((epoch(beta), beta.get_unit_property("cluster-lease.service", "InvocationID")), (2, term))
    for node in (alpha, beta):
        t.assertEqual(node.succeed("head -n 1 /var/lib/data.img").strip(), "beta-after-takeover")
