# After a power cut somebody asks for the story on any node: the journals of all, in one order, with the length of each part; as text, JSON and a page.
# lab-stock: trixie
import json

from packages import nginx_cluster

start_all()
nginx_cluster(alpha, beta, witness)
client.succeed("systemd-run -q --unit=watcher -p Type=notify lab-client 192.0.2.100:80 --out /tmp/seen")
alpha.crash()
client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x beta")

with subtest("while the old primary is off, the others know enough"):
    said = beta.succeed("hotspare timeline 2>&1", timeout=60)
    assert "cannot read the journal of alpha" in said and "default: alpha -> beta" in said, said
    assert "last sign of life" in said and "alpha stopped renewing" in said, said
    log.info(said)

with subtest("the witness tells the same when all are there, and a client agrees"):
    alpha.start()
    beta.wait_until_succeeds("hotspare status", timeout=60)
    client.succeed("systemctl stop watcher")
    seen = json.loads(client.succeed("cat /tmp/seen"))
    story = json.loads(witness.succeed("hotspare timeline --json --html /root/story.html", timeout=60))
    log.info(f"a client saw an outage of {seen['outage_ms']} ms; by the journals the first answer came after {story['answered_ms']} ms, and everything was up after {story['out_ms']} ms")
    t.assertEqual((story["from"], story["to"], story["away"]), ("alpha", "beta", []))
    whats = [moment["what"] for moment in story["events"]]
    for word in ("last sign of life", "alpha stopped renewing", "holds the lease", "nginx.service has started", "claimed", "first response sent to a client", "everything is up"):
        assert any(word in what for what in whats), (word, whats)
    assert story["granted_ms"] < story["answered_ms"], story
    witness.succeed("grep '<svg' /root/story.html")

with subtest("an orderly move begins when the first node stops"):
    beta.succeed("hotspare switchover", timeout=60)
    said = alpha.succeed("hotspare timeline", timeout=60)
    assert "beta -> alpha" in said and "to hand over to alpha" in said, said
    log.info(said)

with subtest("the last move outlives the lease client, and all moves outlive a power cut that takes the journals"):
    alpha.wait_until_succeeds("grep '\"from\":\"beta\"' /var/lib/hotspare/moves")
    # With the default lease, a stall of the host during the restart would cause a fourth move.
    alpha.succeed("""sed -i '/^group/a outage-budget "5s"' /etc/hotspare/cluster.kdl; hotspare push""", timeout=120)
    alpha.wait_until_succeeds("hotspare status --json | jq -e '.groups[0].left_ms > 2000'")
    alpha.succeed("systemctl restart hotspare-leased; systemctl restart hotspare-arbiter")
    alpha.wait_until_succeeds("(hotspare status || true) | grep 'last takeover .* beta -> alpha'")
    t.assertEqual(len(json.loads(witness.succeed("hotspare timeline --list --json", timeout=60))), 3)
    for node in (beta, alpha):
        node.succeed("rm -rf /var/log/journal")
        node.crash()
    for node in (alpha, beta):
        node.wait_for_unit("ssh.service")
    moves = json.loads(witness.succeed("hotspare timeline --list --json", timeout=60))
    t.assertEqual([(move["from"], move["to"]) for move in moves[:3]], [(None, "alpha"), ("alpha", "beta"), ("beta", "alpha")])
    log.info(beta.succeed("hotspare timeline --list", timeout=60))
