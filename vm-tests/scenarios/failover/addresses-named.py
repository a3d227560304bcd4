# The card of an address has another name on each node, and on one it is given by an alternative name, longer than a usual one can be.
# lab-config: address "203.0.113.7/24" interface="eth2"; address "203.0.113.7/24" interface="enx02aabbccddeeff-shop" node="beta"
HAS = "ip -o addr show dev {} | grep 203.0.113.7"

start_all()
alpha.wait_for_unit("cluster-up.service")
alpha.succeed(HAS.format("eth2"))

with subtest("a node is ready once it has a card of that name"):
    alpha.wait_until_succeeds("(hotspare status || true) | grep 'beta: there is no interface enx02aabbccddeeff-shop'")
    beta.succeed("ip link property add dev eth1 altname enx02aabbccddeeff-shop")
    alpha.wait_until_succeeds("hotspare status")

with subtest("the address goes there, and is taken away again"):
    alpha.succeed("hotspare switchover --to beta")
    beta.succeed(HAS.format("eth1"))
    alpha.fail(HAS.format("eth2"))
    alpha.wait_until_succeeds("hotspare switchover --to alpha")
    beta.fail(HAS.format("eth1"))
