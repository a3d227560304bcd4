# With a long lease and no heartbeats a node that runs is heard only every few seconds. Nobody can confirm that it is off, at any moment between
# two of its words; once it is off, an operator can.
# lab-config: outage-budget "22s"
import re

CONFIRM = "hotspare-fence confirm beta --reason 'it looked so' 2>&1"
SILENT = """hotspare status --json | jq -e '[.groups[] | .voters[], .candidates[] | select(.name == "beta").silent_ms | values] | min > 1600'"""

for node in (alpha, beta, witness):
    file = node.root / "etc/hotspare/cluster.kdl"
    file.write_text(re.sub(r'group "jobs" \{.*?\}', "", file.read_text(), flags=re.DOTALL))  # its lease is short
start_all()
alpha.wait_for_unit("cluster-up.service", timeout=60)
alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")
alpha.succeed("systemctl stop hotspare-heartbeat")

with subtest("it has said nothing for longer than three heartbeats, and runs"):
    alpha.wait_until_succeeds(SILENT)
    t.assertIn("beta is not off: it is reachable over", alpha.fail(CONFIRM))

with subtest("it is off"):
    beta.crash()
    t.assertIn("beta is off", alpha.succeed(CONFIRM))
