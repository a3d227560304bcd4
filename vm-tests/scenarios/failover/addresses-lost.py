# What keeps an address from a node: no interface, no carrier, another machine that has it. Each is said, and the role goes where that helps. The
# machine itself does not speak by an address of the role, and its neighbours hear of another hardware address.
# lab-config: hold-down "1s"; address "203.0.113.7/24" interface="more0"
import json
import time

MORE = "ip link add more0 type veth peer name more1 && ip link set more1 up && ip link set more0 up"
NO_CARRIER = "eth1 is down or has no carrier"
for node in (alpha, beta):
    node.start()
    node.succeed(MORE)
start_all()


def leads(node, other):
    node.wait_for_unit("cluster-up.service")
    node.wait_until_succeeds("hotspare status --json | grep '\"role\": \"primary\"'")
    other.wait_until_succeeds("hotspare status --json | grep '\"role\": \"standby\"'")


def ready(node, other):
    other.wait_until_succeeds(f"(hotspare status -v || true) | grep '{node.name} (ready)'")


alpha.wait_until_succeeds("(hotspare status -v || true) | grep -E '(alpha|beta) .ready.'")
if "primary     beta" in alpha.succeed("hotspare status -v || true"):
    alpha.succeed("hotspare switchover")
leads(alpha, beta)
ready(beta, alpha)

with subtest("the machine speaks by its own address"):
    assert "src 2001:db8:1::1 " in alpha.succeed("ip -6 route get 2001:db8:1::3")
    alpha.succeed("ip -o addr show to 2001:db8:1::100 | grep deprecated")
    t.assertEqual(client.succeed("curl -sf --max-time 1 http://vip6/who").strip(), "alpha")

with subtest("its hardware address changes: the neighbours hear of it"):
    client.succeed("curl -sf --max-time 1 http://vip/who")
    alpha.succeed("ip link set eth1 address 02:00:00:00:07:07")
    client.wait_until_succeeds("ip neigh show 192.0.2.100 | grep 02:00:00:00:07:07", timeout=2)

with subtest("a standby without a carrier is not ready, and says why"):
    beta.succeed("ip link set eth1 down")
    beta.wait_until_succeeds(f"(hotspare status -v || true) | grep '{NO_CARRIER}'")
    alpha.wait_until_succeeds("(hotspare status -v || true) | sed -n '/^default /,/^$/p' | grep 'beta (not ready)'")
    t.assertEqual(beta.succeed(f"journalctl -o cat -u hotspare-leased | grep -c '{NO_CARRIER}'").strip(), "1")
    beta.succeed("ip link set eth1 up")
    ready(beta, alpha)

with subtest("the primary without one gives the role to the other"):
    alpha.succeed("ip link set eth1 down")
    leads(beta, alpha)
    alpha.succeed("ip link set eth1 up")
    ready(alpha, beta)
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep beta")

with subtest("an address that cannot be here: the other takes over"):
    beta.succeed("ip link del more0")
    alpha.wait_for_unit("cluster-up.service")
    assert "there is no interface more0" in beta.succeed("hotspare events")
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'there is no interface more0'")
    alpha.wait_until_succeeds("(hotspare status -v || true) | sed -n '/^default /,/^$/p' | grep 'beta (not ready)'")

with subtest("nobody else could: the role stays, says what it lacks, and has it again when that is there"):
    epoch = alpha.succeed("hotspare status --json | jq .groups[0].epoch")
    alpha.succeed("ip link del more0")
    alpha.fail("journalctl -o cat -u 'cluster-address-*' | grep 'also claimed'")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'cannot add an address: 203.0.113.7/24@more0: there is no interface more0'")
    alpha.succeed("systemctl restart cluster-address-1.service")
    alpha.wait_until_succeeds("systemctl is-active cluster-address-1.service")
    t.assertEqual(client.succeed("curl -sf --max-time 1 http://vip/who").strip(), "alpha")
    alpha.succeed(MORE)
    alpha.wait_until_succeeds("ip -o addr show dev more0 | grep 203.0.113.7")
    alpha.wait_until_fails("(hotspare status -v || true) | grep 'cannot add an address'")
    t.assertEqual(alpha.succeed("hotspare status --json | jq .groups[0].epoch"), epoch)
    beta.succeed(MORE)
    beta.wait_until_succeeds("hotspare status --json | grep '\"role\": \"standby\"'")

with subtest("the interface goes and comes after what claims the address was killed: it hears of everything, and rests"):
    alpha.succeed("systemctl kill -s KILL cluster-address-1")  # what starts in its place gets its sockets, to close them
    alpha.wait_until_succeeds("systemctl is-active cluster-address-1")
    alpha.succeed("ip link del more0")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'cannot add an address'")
    alpha.succeed(MORE)
    alpha.wait_until_succeeds("ip -o addr show dev more0 | grep 203.0.113.7")
    busy = int(alpha.succeed("systemctl show -P CPUUsageNSec cluster-address-1"))
    time.sleep(2)
    busy = int(alpha.succeed("systemctl show -P CPUUsageNSec cluster-address-1")) - busy
    assert busy < 2e8, f"vip-claim at rest used the processor for {busy / 2e9:.0%} of the time"
    beta.wait_until_succeeds("hotspare status --json | grep '\"role\": \"standby\"'")
    t.assertEqual(alpha.succeed("hotspare status --json | jq .groups[0].epoch"), epoch)

with subtest("another machine has the address, and never says so by itself"):
    client.succeed("ip addr add 192.0.2.100/32 dev eth1")
    alpha.succeed("systemctl restart cluster-address-2.service")
    alpha.wait_until_succeeds("journalctl -o cat -u cluster-address-2.service | grep 'also claimed by .* remove the address from that host'", timeout=10)
    beta.wait_until_succeeds("(hotspare status || true) | grep 'address conflict with another host'", timeout=10)
    time.sleep(7)  # longer than a conflict is remembered
    t.assertIn("address conflict with another host", beta.fail("hotspare status"))
    client.succeed("ip addr del 192.0.2.100/32 dev eth1")
    # The exit code says nothing about the conflict: beta is still backing off from its earlier failure.
    beta.wait_until_fails("(hotspare status || true) | grep 'address conflict with another host'")
    assert json.loads(alpha.succeed("hotspare status --json"))["groups"][0]["epoch"] == int(epoch)
