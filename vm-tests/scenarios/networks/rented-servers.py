# The guide's DNS record and health check follow the primary, and a provider that needs 90 s causes no second move.
# lab-packages: openssh-server haproxy python3
# lab-slow: yes
# lab-unhealthy: a firewall drops beta's datagrams
import shutil

import packages
from cluster import REPO
from fixtures.manual import procedure

GUIDE = "guides/provider-address.md"
NODES = (alpha, beta, witness)
# HAProxy stands in for the provider's load balancer.
BALANCER = """listen web
    bind :8080
    mode tcp
    timeout connect 1s
    option httpchk GET /primary/default
    server alpha alpha:80 check port 7390 inter 300ms fall 1 rise 1
    server beta beta:80 check port 7390 inter 300ms fall 1 rise 1
"""
for node in NODES:
    shutil.rmtree(node.root / "etc/hotspare")
    for link in list((node.root / "etc/systemd/system/multi-user.target.wants").glob("hotspare*")):
        link.unlink()
start_all()
packages.logins(*NODES)
client.copy_from_host(str(REPO / "vm-tests/matrix/clients/provider.py"), "/root/provider.py")
client.copy_text("/etc/haproxy/haproxy.cfg", BALANCER)
client.succeed("systemctl stop nginx; systemctl restart haproxy; systemd-run -q python3 /root/provider.py")
LOCAL = {"https://api.hetzner.cloud": "http://client", "sh run=": "sh on=", "apt install": ": ", "beta witness": "beta witness --witness witness --outage-budget 6s"}


def record():
    return client.succeed("curl -sf -H 'Authorization: Bearer TOKEN' localhost/v1/zones/example.org/rrsets/www/A | jq -r .rrset.records[0].value").strip()


def code(node, path="/primary/default"):
    return client.succeed(f"curl --path-as-is -s -m 5 -o /dev/null -w '%{{http_code}}' {node.name}:7390{path}")


for heading in ("Prepare the nodes", "Update a DNS record", "Use a load balancer"):
    for step in procedure(GUIDE, heading, NODES, LOCAL):
        step()

with subtest("the record and the health check name the primary"):
    alpha.wait_until_succeeds("hotspare status", timeout=60)
    t.assertEqual((record(), code(alpha), code(beta)), ("192.0.2.1", "200", "503"))
    t.assertEqual([code(alpha, path) for path in ("/primary/other", "/primary", "/primay/default", "/metrics")], ["503"] * 3 + ["200"])
    client.wait_until_succeeds("curl -sf localhost:8080/who | grep -x alpha")

with subtest("the program for an address moves it once, and then needs one request"):
    procedure(GUIDE, "Move a floating address", NODES, {"\n   ": "\n"})[0]()
    for node in (alpha, beta):
        client.succeed(": > /run/provider-calls")
        node.succeed(*["HOTSPARE_NODE=$(hostname) attach-address"] * 3)
        t.assertEqual(client.succeed("grep floating_ips /run/provider-calls"), "POST /v1/floating_ips/4711/actions/assign\n")
        client.succeed(f"ip route show 203.0.113.7 | grep 'via 192.0.2.{NODES.index(node) + 1} '")

with subtest("a slow provider gets few calls, and the group moves once"):
    client.succeed("touch /run/provider-broken; : > /run/provider-calls; systemd-run -q --on-active=90 --timer-property=AccuracySec=1s rm /run/provider-broken")
    epoch = int(alpha.succeed("hotspare status --json | jq .groups[0].epoch"))
    alpha.succeed("hotspare switchover", timeout=130)
    t.assertEqual(int(beta.succeed("hotspare status --json | jq .groups[0].epoch || true")), epoch + 1)
    t.assertEqual((record(), code(alpha), code(beta)), ("192.0.2.2", "503", "200"))
    t.assertLess(int(client.succeed("wc -l < /run/provider-calls")), 20)
    client.wait_until_succeeds("curl -sf localhost:8080/who | grep -x beta")

with subtest("a primary whose lease has expired fails the health check"):
    beta.wait_until_succeeds("hotspare status", timeout=60)
    cut = "add table inet cut; add chain inet cut in { type filter hook input priority 0; }; add rule inet cut in iif != lo meta l4proto udp drop"
    beta.succeed(f"nft '{cut}'")
    client.wait_until_succeeds("curl -sf alpha:7390/primary/default")
    t.assertEqual((record(), code(beta)), ("192.0.2.1", "503"))
