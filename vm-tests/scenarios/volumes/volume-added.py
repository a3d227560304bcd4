# A running group gets a second volume whose replicas are created manually. The standby is not eligible until it has both, and the
# service is not restarted.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"; hold-down "1s"
from volumes import make_copies, nothing_is_lost, wait_equal, wait_writes

FILE = "/etc/hotspare/cluster.kdl"

make_copies(alpha, beta)
start_all()
alpha.wait_for_unit("cluster-up.service")
wait_equal(alpha, beta)
wait_writes(alpha)
text = alpha.succeed(f"cat {FILE}").replace('unit "writer.service"', 'volume "log" { backing "/var/lib/log.img"; frontend "socket"; }; unit "writer.service"', 1)

writer = alpha.get_unit_property("writer.service", "InvocationID")

with subtest("a standby with only its first replica is not eligible"):
    for node in (alpha, beta, witness):
        node.copy_text(FILE, text)
    alpha.succeed("truncate -s 64M /var/lib/log.img; hotspare-replicate create log --first")
    for node in (witness, alpha, beta):
        node.succeed("hotspare apply")
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'hotspare volume status log;'")
    t.assertIn("beta is not eligible", beta.fail("hotspare switchover 2>&1"))
    wait_writes(alpha)

with subtest("with both replicas it is eligible again, and takes both over"):
    beta.succeed("truncate -s 64M /var/lib/log.img; hotspare-replicate create log; systemctl reset-failed hotspare-replicate@log; systemctl start hotspare-replicate@log")
    alpha.wait_for_unit("hotspare-volume@log.service")
    for volume in ("data", "log"):
        wait_equal(alpha, beta, volume=volume)
    t.assertEqual(alpha.get_unit_property("writer.service", "InvocationID"), writer)
    before = wait_writes(alpha)
    alpha.crash()
    beta.wait_for_unit("cluster-up.service")
    nothing_is_lost(beta, before)
    beta.require_unit_state("hotspare-volume@log.service")
