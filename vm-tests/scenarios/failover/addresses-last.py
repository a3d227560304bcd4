# The addresses of a role come when its services are up, whose start may take long, and are gone while these still stop: no client meets half a
# service. What claims them is ready before, and waits; and it lives on where a long lease gives it little to do.
# lab-config: outage-budget "60s"
# lab-unhealthy: the site's configuration differs on beta
GATE = """[Service]
ExecStartPre=/bin/sh -c "read go < /run/start"
ExecStop=
ExecStop=/bin/sh -c "read go < /run/stop"
"""
for node in (witness, client, beta, alpha):
    node.start()
alpha.wait_for_unit("cluster-up.service")
beta.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")
beta.succeed("mkdir -p /run/systemd/system/nginx.service.d")
beta.copy_text("/run/systemd/system/nginx.service.d/slow.conf", GATE)
# As most people write it.
OWN = "s/listen 80 /listen 192.0.2.100:80 /; s/listen \\[::\\]:80 /listen [2001:db8:1::100]:80 /"
beta.succeed(f"test ! -e /etc/nginx/sites-enabled/default || sed -i '{OWN}' /etc/nginx/sites-enabled/default")
beta.succeed("mkfifo /run/start /run/stop; systemctl daemon-reload")
beta.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")
ADDRESS = "ip address show dev eth1 | grep 192.0.2.100/"

with subtest("with a lease of a minute an address needs no renewal for long, and its program says all the same that it lives"):
    fed = alpha.get_unit_property("cluster-address-1.service", "WatchdogTimestampMonotonic")
    alpha.wait_until_succeeds(f"test $(systemctl show -P WatchdogTimestampMonotonic cluster-address-1) -gt {fed}")
    t.assertEqual(alpha.get_unit_property("cluster-address-1.service", "NRestarts"), "0")

with subtest("its service starts, and the address waits for it"):
    alpha.succeed("systemd-run -q hotspare switchover --to beta")  # which waits as well
    beta.wait_until_succeeds("systemctl show -P ActiveState nginx | grep -x activating")
    beta.wait_until_succeeds("systemctl show -P ActiveState cluster-address-1 | grep -x activating")
    beta.fail(ADDRESS)
    beta.fail("systemctl is-active cluster-served.socket cluster-up.service")

with subtest("it is up, and so is the address"):
    beta.succeed("timeout 10 sh -c 'echo > /run/start'")
    beta.wait_for_unit("cluster-up.service")
    beta.succeed(ADDRESS)
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x beta")
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip6/who | grep -x beta")

with subtest("the role goes: first the address, then the service"):
    beta.succeed("systemctl start --no-block cluster-standby.target")
    beta.wait_until_fails(ADDRESS)
    beta.wait_until_succeeds("systemctl show -P ActiveState nginx | grep -x deactivating")
    beta.succeed("timeout 10 sh -c 'echo > /run/stop'")
    alpha.wait_for_unit("cluster-up.service")
