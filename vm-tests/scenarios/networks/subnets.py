# setup accepts candidates in different subnets with a routed address, and doctor finds blocked ports with real packets.
# lab-packages: openssh-server openssh-client sudo polkitd
# lab-slow: yes
import shutil

from nspawn import sh
from packages import logins

ADDRESS = "203.0.113.7"
SETUP = f"hotspare setup alpha 198.51.100.2 witness --witness witness --unit nginx.service --address {ADDRESS}/32"
# The client is the router between the subnets, and ssh is its API.
ATTACH = """#!/bin/sh
exec ssh client ip route replace "$HOTSPARE_ADDRESS" via "$(hostname -I | cut -d ' ' -f 1)"
"""
nodes = (alpha, beta, witness)


def after_wiring(node, commands):
    wire = node._wire
    node._wire = lambda: (wire(), sh("ip", "netns", "exec", node.name, "sh", "-ec", commands))


def drop(node, hook, match):
    node.succeed(f"nft 'add table inet f; add chain inet f c {{ type filter hook {hook} priority 0; }}; add rule inet f c {match} drop'")


for node in nodes:
    shutil.rmtree(node.root / "etc/hotspare")
    for link in (node.root / "etc/systemd/system/multi-user.target.wants").glob("hotspare*"):
        link.unlink()
for node in (alpha, witness):
    after_wiring(node, "ip link set eth2 down; ip addr flush dev eth2; ip route add default via 192.0.2.3")
after_wiring(beta, "ip link set eth1 down; ip addr flush dev eth1; ip route add default via 198.51.100.3")
after_wiring(client, "sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth1.send_redirects=0")
start_all()
logins(*nodes, client)

with subtest("setup explains what is missing"):
    two = alpha.fail(SETUP.replace(" witness --witness witness", ""))
    t.assertRegex(two, r"(?s)Add a third machine.*Power fencing")
    t.assertIn("beta has no interface for 192.0.2.100/24", alpha.fail(f"{SETUP} --address 192.0.2.100/24"))
    t.assertIn("add --attach", alpha.succeed(f"{SETUP} --dry-run"))
    t.assertIn("/usr/local/sbin/attach is missing", alpha.fail(f"{SETUP} --attach /usr/local/sbin/attach"))

with subtest("the address follows the primary into the other subnet, and no node raises a false alarm"):
    for node in (alpha, beta):
        node.copy_text("/usr/local/sbin/attach", ATTACH)
        node.succeed("chmod +x /usr/local/sbin/attach")
    beta.succeed("systemd-run -q --unit=watcher sh -c 'while sleep 0.1; do hotspare status -v 2>&1 || true; done'")
    output = alpha.succeed(f"{SETUP} --attach /usr/local/sbin/attach", timeout=180)
    alpha.wait_until_succeeds("hotspare status")
    beta.succeed("systemctl stop watcher", "journalctl -u watcher | grep 'beta (ready)'")
    t.assertNotIn("other voters:", output + "".join(node.succeed("journalctl -o cat") for node in nodes))
    t.assertEqual(witness.succeed(f"curl -sf -m 5 http://{ADDRESS}/who"), "alpha\n")
    alpha.succeed("hotspare switchover")
    t.assertEqual(witness.succeed(f"curl -sf -m 5 http://{ADDRESS}/who"), "beta\n")
    alpha.wait_until_succeeds("""hotspare status --json | jq -e '.answers[0].reachability.addresses[0].reachable_from == ["alpha", "witness"]'""")

with subtest("doctor finds a closed port on another node, and one on the way"):
    t.assertIn("ok    firewall: test packets arrive", alpha.execute("hotspare doctor")[1])
    drop(witness, "input", "ip saddr 192.0.2.1 udp dport 7401")
    t.assertRegex(alpha.fail("hotspare doctor"), "BAD   firewall: alpha cannot reach UDP port 7401 of witness at 192.0.2.4; open it in nftables")
    witness.succeed("nft delete table inet f")
    drop(client, "forward", "udp dport 7400")
    t.assertIn("warn  firewall: beta cannot reach UDP port 7400 of alpha", alpha.execute("hotspare doctor")[1])
    client.succeed("nft delete table inet f")

with subtest("doctor says which nodes it could not test"):
    witness.succeed("systemctl stop ssh")
    t.assertIn("warn  firewall: the ports to and from witness were not tested: ssh failed", alpha.execute("hotspare doctor")[1])
