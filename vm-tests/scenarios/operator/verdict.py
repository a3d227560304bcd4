# Faults that have no symptom until the next failover make every node report DEGRADED, and OK returns after the repair.
# lab-config: outage-budget "4s"
from nspawn import sh

FILE = "/etc/hotspare/cluster.kdl"
RULES = "add table inet site; add chain inet site in { type filter hook input priority 0; }; add rule inet site in ip saddr { 192.0.2.2, 198.51.100.2 } drop"


def wait_until_ok() -> None:
    for node in (alpha, beta, witness):
        node.wait_until_succeeds("hotspare status --check", timeout=60)


def expect_no_failover(reason: str) -> None:
    for node in (alpha, beta):
        node.wait_until_succeeds(f"(hotspare status || true) | grep 'reason: {reason}'", timeout=60)
        t.assertEqual(node.execute("hotspare status")[0], 1)
        t.assertIn('hotspare_grade{cluster="lab",group="default"} 1', node.succeed("hotspare metrics"))
        t.assertIn("no node would take over", node.succeed("hotspare what-if lost alpha"))
    witness.wait_until_fails("hotspare status --check")
    witness.wait_until_fails("hotspare status")


card = witness.root.parent / "card"
card.mkdir()
sh("mount", "-t", "tmpfs", "-o", "size=64m,mode=755", "tmpfs", str(card))
witness.binds.append(f"{card}:/var/lib")
start_all()
wait_until_ok()

with subtest("a switchover to the primary succeeds"):
    beta.succeed("hotspare switchover --to alpha")

with subtest("the standby cannot reach the witness"):
    witness.succeed(f"nft '{RULES}'")
    expect_no_failover("beta cannot reach the voter witness")
    witness.succeed("nft delete table inet site")
    wait_until_ok()

with subtest("the witness's disk is read-only"):
    sh("mount", "-o", "remount,ro", str(card))
    expect_no_failover("witness cannot write its votes: Read-only")
    sh("mount", "-o", "remount,rw", str(card))
    wait_until_ok()

with subtest("the witness does not list the standby as a candidate"):
    witness.succeed(f"cp {FILE} /root/good.kdl", f"sed -i '/candidates/s/ \"beta\"//' {FILE}", "hotspare apply")
    expect_no_failover("witness would not vote for beta")
    t.assertIn("hotspare config sync", alpha.execute("hotspare status -v")[1])
    witness.succeed(f"cp /root/good.kdl {FILE}", "hotspare apply")
    wait_until_ok()

with subtest("the witness has another outage budget"):
    witness.succeed(f"sed -i '/outage-budget/s/4s/9s/' {FILE}", "hotspare apply")
    beta.wait_until_succeeds("(hotspare status || true) | grep 'reason: the voter witness runs with a longer'", timeout=60)
    witness.succeed(f"cp /root/good.kdl {FILE}", "hotspare apply")
    wait_until_ok()

with subtest("a failed start check counts without the health monitor, and after a reboot"):
    beta.succeed("systemctl mask --now hotspare-health", "echo nonsense > /etc/nginx/conf.d/broken.conf", "systemctl start hotspare-doctor.service")
    beta.succeed("sync")
    beta.crash()
    alpha.wait_until_succeeds("(hotspare status || true) | grep 'beta is unreachable'")
    beta.start()
    alpha.wait_until_succeeds("hotspare what-if lost alpha | grep 'but beta reports a problem: nginx.service: cannot start'", timeout=60)
    t.assertEqual(alpha.succeed("hotspare status --json | jq -c '[.grade, .answers[0].successors]'").strip(), '["unprotected",[]]')
    beta.succeed("rm /etc/nginx/conf.d/broken.conf", "hotspare doctor --start")
    wait_until_ok()
    beta.succeed("systemctl unmask hotspare-health", "systemctl start hotspare-health")
