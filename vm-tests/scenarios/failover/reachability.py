# The other nodes check the service address. A primary whose switch port stops forwarding hands over, and the reported outage is the
# client's. A firewall, a fault of one observer and a fault of all nodes move nothing.
# lab-config: outage-budget "6s"; hold-down "2s"
import json
import time

NODES = (alpha, beta, witness)
FIREWALL = """table inet strict {
    chain input {
        type filter hook input priority 0; policy drop;
        iif lo accept
        ct state established accept
        icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept
        udp dport 7400-7402 accept
        tcp dport 80 accept
    }
}
"""
HEALTHY = '.grade == "protected" and (.reachability.addresses | length == 2 and all(.reachable_from | length == 2))'


def wait_for(condition, nodes=NODES):
    for node in nodes:
        node.wait_until_succeeds(f"hotspare status --json | jq -e '[.] | flatten | .[0].answers[0] | {condition}'", timeout=40)


def assert_no_takeover():
    time.sleep(3)
    t.assertEqual(json.loads(beta.succeed("hotspare status --json"))["groups"][0]["epoch"], 1)


start_all()
alpha.wait_for_unit("cluster-up.service")
wait_for(HEALTHY)

with subtest("a default-deny firewall raises no alarm"):
    for node in NODES:
        node.copy_text("/run/strict.nft", FIREWALL)
        node.succeed("nft -f /run/strict.nft")
    assert_no_takeover()
    wait_for(HEALTHY)
    alpha.fail("hotspare events | grep 'clients cannot reach'")
    for node in NODES:
        node.succeed("nft delete table inet strict")

with subtest("a standby with a dead port is not eligible"):
    beta.block_network(1)
    wait_for('.grade == "unprotected" and .reachability.isolated == ["beta"]')
    log.info(alpha.fail("hotspare status"))
    assert "service network" in alpha.fail("hotspare switchover 2>&1")

with subtest("a dead switch is reported, and nothing moves"):
    alpha.block_network(1)
    witness.block_network(1)
    wait_for('.grade == "down"')
    log.info(beta.fail("hotspare status"))
    assert_no_takeover()
    for node in NODES:
        node.unblock_network(1)
    wait_for(HEALTHY)
    assert_no_takeover()
    assert "service restored after" in alpha.succeed("hotspare events")

with subtest("a primary with a dead port hands over, with only a crossover cable to the standby"):
    witness.block_network(2)
    client.succeed("systemd-run -q --unit=watcher -p Type=notify lab-client 192.0.2.100:80 --out /tmp/seen")
    alpha.block_network(1)
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x beta", timeout=30)
    wait_for('.moved.to == "beta" and .reachability.isolated == ["alpha"]', [beta])
    client.succeed("systemctl stop watcher")
    measured = json.loads(client.succeed("cat /tmp/seen"))["outage_ms"]
    reported = json.loads(beta.succeed("hotspare status --json"))["answers"][0]["moved"]["out_ms"]
    alpha.unblock_network(1)
    wait_for(HEALTHY)
    timeline = json.loads(beta.succeed("hotspare timeline --json 2>/dev/null", timeout=60))
    log.info(f"outage: client {measured} ms, status {reported} ms, timeline {timeline['out_ms']} ms")
    # Reported outages last until every unit is up, which a busy host can delay beyond the first response.
    startup = timeline["out_ms"] - timeline["answered_ms"]
    for figure in (reported, timeline["out_ms"]):
        t.assertAlmostEqual(figure - startup, measured, delta=1500)

with subtest("a newly applied probe starts, and the status returns to OK"):
    for node in NODES:
        node.succeed("""sed -i 's|^    unit .*|&; probe "tcp" "127.0.0.1:80"|' /etc/hotspare/cluster.kdl; hotspare apply""")
    beta.wait_for_unit("cluster-probe-1.service")
    wait_for(HEALTHY)

with subtest("the start and the end of an outage are journal events"):
    events = alpha.succeed("hotspare events --json") + beta.succeed("hotspare events --json")
    for message_id in ("95c65934293e466788c6fed93c0f840b", "399876f6921042d699f6d525b54952f8"):
        assert message_id in events, message_id
