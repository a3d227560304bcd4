# The primary of a manual pair writes alone and dies. The takeover warns of those writes, and the old primary resyncs.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"
# lab-slow: yes
from manual_pair import TAKEOVER, configure, epoch, wait_for_status
from volumes import make_copies, nothing_is_lost, wait_equal, wait_writes

configure(alpha, beta, witness)
make_copies(alpha, beta)
alpha.wait_for_unit("cluster-up.service")
wait_equal(alpha, beta)
replicated = wait_writes(alpha)

with subtest("the primary drops the unreachable replica and keeps writing"):
    for vlan in (1, 2):
        beta.block_network(vlan)
    alpha.wait_until_succeeds("journalctl -o cat -u hotspare-replicate@data | grep 'the replica on beta is out of sync'")
    wait_writes(alpha)
    t.assertEqual(epoch(alpha), 1)

with subtest("the takeover says which writes may be missing"):
    alpha.crash()
    for vlan in (1, 2):
        beta.unblock_network(vlan)
    wait_for_status(beta, "--takeover-from alpha")
    t.assertIn("default: this replica was last known to be in sync at ", beta.succeed(TAKEOVER))
    beta.wait_for_unit("cluster-up.service", timeout=60)
    nothing_is_lost(beta, replicated)
    wait_writes(beta)

with subtest("the old primary returns, resyncs, and has the new primary's writes"):
    alpha.start()
    wait_equal(beta, alpha, ready=False)
    wait_for_status(beta, "hotspare volume saved data")
    alpha.succeed("hotspare volume saved data --discard")
    wait_equal(beta, alpha)
    t.assertEqual(epoch(beta), 2)
    written = wait_writes(beta)
    beta.succeed("hotspare switchover")
    alpha.wait_for_unit("cluster-up.service")
    nothing_is_lost(alpha, written)

with subtest("after a power cut, only the last primary resumes alone, and its peer resyncs"):
    wait_equal(alpha, beta)
    beta.crash()
    alpha.wait_until_succeeds("hotspare status --json | jq -e '.groups[0].copies == [\"alpha\"]'")
    written = wait_writes(alpha)
    alpha.crash()
    beta.start()
    beta.wait_for_unit("cluster-standby.target")
    t.assertIn("beta was not the last primary", beta.fail(f"{TAKEOVER} 2>&1"))
    beta.crash()
    alpha.start()
    alpha.wait_for_unit("cluster-standby.target")
    alpha.succeed("hotspare force --takeover-from beta --yes")
    alpha.wait_for_unit("cluster-up.service")
    nothing_is_lost(alpha, written)
    written = wait_writes(alpha)
    beta.start()
    wait_equal(alpha, beta)
    wait_for_status(alpha, "^OK ")
    alpha.succeed("hotspare switchover")
    nothing_is_lost(beta, written)
