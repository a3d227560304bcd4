# If the standby has room for one of two groups, only that one is OK, and only that one fails over.
# lab-config: outage-budget "6s"
# lab-slow: yes
# lab-unhealthy: beta has no room for a group
from fixtures.impairments import slow_voter_disk

for node in (alpha, beta, witness):
    file = node.root / "etc/hotspare/cluster.kdl"
    extra = 'group "extra" { candidates "alpha" "beta"; outage-budget "6s"; unit "extra.service"; }\n'
    file.write_text(file.read_text().replace('node "beta"', 'node "beta" room=1') + extra)
    (node.root / "etc/systemd/system/extra.service").write_text("[Service]\nExecStart=sleep infinity\n")
start_all()
VERDICT = """[.answers[] | [.word, .findings[0].cause]] | .[0][0] == "OK" and .[1] == ["DEGRADED", "no-room"]"""
for node in (alpha, beta):
    node.wait_until_succeeds(f"hotspare status --json | jq -e '{VERDICT}'", timeout=90)
    t.assertRegex(node.succeed("hotspare what-if lost alpha"), "default: beta would take over.*\nextra: no node would take over")
t.assertIn("no standby would have room", alpha.execute("hotspare status -v")[1])
# The slow disk keeps both bids pending until beta has assigned its room.
with slow_voter_disk(witness, 100):
    alpha.crash()
    beta.wait_for_unit("cluster-up.service", timeout=60)
beta.wait_until_succeeds("(hotspare status || true) | grep 'beta: no room'")
beta.fail("systemctl is-active extra.service")
