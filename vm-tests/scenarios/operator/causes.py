# Comments that differ between nodes raise no alarm, and status tells why a voter that is up does not vote.
# lab-packages: openssh-server openssh-client
# lab-config: outage-budget "5s"; hold-down "1s"
# lab-unhealthy: the witness has another key
from manual_pair import wait_for_status
from packages import logins

FILE = "/etc/hotspare/cluster.kdl"
RULES = "add table inet site; add chain inet site in { type filter hook input priority 0; }; add rule inet site in meta l4proto udp drop"


def expect_cause(pattern: str) -> None:
    wait_for_status(alpha, f"reason: witness .*{pattern}")
    screen = alpha.fail("hotspare status")
    log.info(screen)
    t.assertEqual((screen.count("reason:"), screen.count("action:")), (1, 1))
    t.assertNotIn("power", screen)


nodes = (alpha, beta, witness)
for node in nodes:
    path = node.root / FILE[1:]
    path.write_text(f"// Managed on {node.name}\n{path.read_text()}")
start_all()
logins(*nodes)
alpha.wait_until_succeeds("hotspare status", 60)

with subtest("a firewall"):
    witness.succeed(f"nft '{RULES}'")
    expect_cause("its machine is up")
    witness.succeed("nft delete table inet site")
    alpha.wait_until_succeeds("hotspare status", 60)

with subtest("comments do not count, also after the ten seconds that a rollout may take"):
    beta.succeed(f"echo '// not applied' >> {FILE}; systemctl daemon-reload")
    alpha.succeed("for n in $(seq 12); do hotspare status > /run/screen; if grep differ /run/screen; then exit 1; fi; sleep 1; done")
    t.assertNotIn("differs on", witness.succeed("hotspare status --json"))
    alpha.succeed("hotspare switchover", "hotspare config sync --yes")
    t.assertEqual(alpha.succeed(f"cat {FILE}"), witness.succeed(f"cat {FILE}"))
    alpha.wait_until_succeeds("hotspare status", 60)

with subtest("a stopped arbiter"):
    witness.succeed("systemctl stop hotspare-arbiter")
    expect_cause("its machine is up")
    t.assertIn("hotspare-arbiter is not running", witness.fail("hotspare status 2>&1"))

with subtest("a joining voter"):
    witness.succeed("rm -r /var/lib/hotspare-arbiter/* /run/hotspare-arbiter/lab; systemctl start hotspare-arbiter")
    expect_cause("it is joining")

with subtest("another key"):
    key = witness.succeed("rm /etc/hotspare/node.key; hotspare keygen 2>/dev/null").strip()
    witness.succeed(f"""sed -i '/^node .witness/s|key="[^"]*"|key="{key}"|' {FILE}; hotspare apply --no-reload; systemctl restart hotspare-arbiter""")
    expect_cause("its keys differ")
