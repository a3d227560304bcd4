# The guide turns a running keepalived pair into an address pair, which fails over, heals and gains a witness.
# lab-packages: openssh-server haproxy
# lab-slow: yes
import time

from fixtures import keepalived_pair
from fixtures.keepalived_pair import FILE, HAS_ADDRESS, Connection, await_holder
from fixtures.manual import procedure
from manual_pair import wait_for_status

GUIDE = "guides/from-keepalived.md"
SETUP = "hotspare setup alpha beta --adopt --address 192.0.2.100/24 --address-failover 2>&1"
PROTECTED = "^OK .*both can have the address"

client.start()
keepalived_pair.start(alpha, beta, witness)

with subtest("what would be lost or could run twice is refused"):
    t.assertIn('check "exec" "/usr/bin/pidof" "haproxy"', alpha.succeed(f"{SETUP} --dry-run"))
    t.assertIn("add a witness", alpha.fail(f"{SETUP} --unit haproxy.service"))
    beta.succeed(f"echo 'include *.inc' >> {FILE}; echo 'static_routes {{ }}' > /etc/keepalived/routes.inc; systemctl restart keepalived")
    t.assertIn("beta: keepalived's static_routes", alpha.fail(SETUP))
    beta.succeed("rm /etc/keepalived/routes.inc; systemctl restart keepalived")

with subtest("keepalived runs again after a step has failed"):
    connection = Connection(client)
    alpha.succeed("mkdir -p /etc/hotspare/cluster.kdl")
    t.assertIn("not installed", alpha.fail(f"{SETUP} --check haprxy"))
    t.assertIn("rolled back", alpha.fail(f"{SETUP} --check haproxy"))
    alpha.succeed("rmdir /etc/hotspare/cluster.kdl")
    for node in (alpha, beta):
        node.succeed("systemctl is-active keepalived; systemctl is-enabled keepalived; test ! -e /etc/hotspare/cluster.kdl")

with subtest("a connection survives the adoption"):
    for step in procedure(GUIDE, "Adopt the address", (alpha, beta)):
        step()
    wait_for_status(beta, PROTECTED)
    pause = connection.close()
    log.info(f"longest pause: {pause:.3f} s")
    t.assertLess(pause, 0.5)
    t.assertNotIn("forever", alpha.succeed(HAS_ADDRESS))
    for node in (alpha, beta):
        node.fail("pgrep keepalived", "systemctl is-enabled keepalived")

with subtest("a firewall for the cluster's traffic causes no second holder"):
    connection = Connection(client)
    beta.succeed("nft 'add table inet cut; add chain inet cut in { type filter hook input priority 0; }; add rule inet cut in iif != lo meta l4proto udp drop'")
    beta.wait_until_succeeds("journalctl -u cluster-takeover | grep 'still answers'")
    time.sleep(5)
    beta.fail(HAS_ADDRESS)
    beta.succeed("nft delete table inet cut")
    wait_for_status(beta, PROTECTED)
    connection.close()

with subtest("after a split, one node has the address and the client uses it"):
    beta.block()
    beta.wait_until_succeeds(HAS_ADDRESS)
    time.sleep(5)
    alpha.succeed(HAS_ADDRESS)
    beta.unblock()
    t.assertLess(await_holder(client, beta, alpha), 2)
    await_holder(client, alpha, beta, 120)

with subtest("a standby that also misses its gateway leaves the address alone"):
    wait_for_status(beta, PROTECTED)
    beta.succeed("ip route replace default via 192.0.2.3")
    beta.block()
    time.sleep(8)
    beta.fail(HAS_ADDRESS)
    beta.unblock()

with subtest("a power cut fails over, and a node boots alone although its check fails"):
    wait_for_status(beta, PROTECTED)
    alpha.crash()
    await_holder(client, beta, alpha, 5)
    beta.succeed("systemctl disable haproxy")
    beta.crash()
    beta.start()
    beta.wait_until_succeeds(HAS_ADDRESS, timeout=60)
    alpha.start()
    await_holder(client, alpha, beta, 120)
    beta.succeed("systemctl enable --now haproxy")

with subtest("a witness is added without an outage"):
    wait_for_status(beta, PROTECTED)
    connection = Connection(client)
    alpha.succeed("hotspare voters alpha beta witness", timeout=300)
    wait_for_status(beta, "^OK .*can take over$")
    t.assertLess(connection.close(), 0.5)
    alpha.block()
    await_holder(client, beta, alpha)
    alpha.unblock()
    wait_for_status(alpha, "^OK")

with subtest("the guide leads back to keepalived, and an adoption with a witness keeps the present holder"):
    for step in procedure(GUIDE, "Go back", (alpha, beta)):
        step()
    await_holder(client, alpha, beta)
    connection = Connection(client)
    beta.succeed("echo 'pidof haproxy' | install /dev/stdin /usr/local/bin/alive; scp /usr/local/bin/alive alpha:/usr/local/bin")
    beta.succeed("hotspare setup beta alpha witness --witness witness --adopt --address 192.0.2.100/24 --check /usr/local/bin/alive")
    wait_for_status(beta, "^OK .*on alpha")
    t.assertLess(connection.close(), 0.5)
