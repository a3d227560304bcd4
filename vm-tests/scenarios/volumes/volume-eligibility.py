# A switchover is refused, without restarting the service, if the standby has a different uid or its replica was just dropped.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"; unit "app.service"
# lab-unhealthy: the replication link is blocked
from volumes import make_copies, wait_equal

for node, uid in ((alpha, 4001), (beta, 4002)):
    node.start()
    node.succeed(f"useradd -u {uid} app")
    node.copy_text("/etc/systemd/system/app.service", "[Service]\nExecStart=setpriv --reuid app sleep infinity\n")
make_copies(alpha, beta)
start_all()
alpha.wait_for_unit("cluster-up.service")
wait_equal(alpha, beta, ready=False)
invocation = alpha.get_unit_property("app.service", "InvocationID")

with subtest("the service drops its privileges to a user whose uid differs"):
    reason = "user app has uid 4002, but uid 4001 on alpha"
    for node in (alpha, beta):
        node.wait_until_succeeds(f"(hotspare status || true) | grep '{reason}'")
        t.assertIn(reason, node.fail("hotspare switchover 2>&1"))
    beta.succeed("usermod -u 4001 app")
    alpha.wait_until_succeeds("hotspare status")

with subtest("the replication link fails"):
    beta.succeed(
        "nft 'add table inet lab; add chain inet lab in { type filter hook input priority 0; };"
        " add rule inet lab in meta l4proto tcp drop'"
    )
    alpha.wait_until_succeeds("""hotspare status --json | jq -e '.groups[0].copies == ["alpha"]'""")
    for node in (alpha, beta):
        t.assertIn("beta is not eligible: its replica is not in sync", node.fail("hotspare switchover --to beta 2>&1"))
    t.assertEqual(alpha.get_unit_property("app.service", "InvocationID"), invocation)
