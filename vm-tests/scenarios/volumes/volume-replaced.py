# A copy moves to another machine for good: the group gets another candidate, everything is copied there while the role is held, and the
# newcomer leads with all of it when the primary loses its power.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"
import re

from volumes import make_copies, nothing_is_lost, wait_equal, wait_writes

FILE = "/etc/hotspare/cluster.kdl"

make_copies(alpha, beta, witness)
start_all()
alpha.wait_for_unit("cluster-up.service")
wait_equal(alpha, beta)
wait_writes(alpha)
gate = alpha.get_unit_property("cluster-lease.service", "MainPID")


def everywhere() -> None:
    text = alpha.succeed(f"cat {FILE}")
    for node in (beta, witness):
        node.copy_text(FILE, text)


with subtest("a person sees what would change, and is asked"):
    before = alpha.succeed(f"cat {FILE}")
    status, told = alpha.execute("echo n | script -qec 'hotspare volume replace-peer data beta witness' /dev/null")
    t.assertEqual(status, 1, told)
    assert re.search(r'\n- .*candidates "alpha" "beta"\s*\n\+ .*candidates "alpha" "beta" "witness"', told) and "no changes were made" in told, told
    t.assertEqual(alpha.succeed(f"cat {FILE}"), before)

with subtest("witness gets a copy beside that of beta: the primary takes it in without a move, and copies everything there"):
    told = alpha.succeed("hotspare volume replace-peer data beta witness")
    assert "The replica on beta stays until" in told, told
    status, told = alpha.execute("hotspare volume replace-peer data beta witness 2>&1")
    t.assertEqual(status, 75, told)
    everywhere()
    witness.succeed("hotspare volume create data")
    witness.succeed("systemctl start hotspare-arbiter hotspare-heartbeat hotspare-leased; hotspare apply")
    beta.succeed("hotspare apply")
    alpha.wait_until_succeeds("journalctl -o cat -u hotspare-replicate@data | grep 'a new candidate'")
    wait_equal(alpha, witness)
    wait_equal(alpha, beta)
    t.assertEqual(alpha.get_unit_property("cluster-lease.service", "MainPID"), gate)
    alpha.require_unit_state("writer.service")
    wait_writes(alpha)

with subtest("the same command again: beta does not count any more, and does not lead"):
    alpha.succeed("hotspare volume replace-peer data beta witness")
    everywhere()
    witness.succeed("hotspare apply")
    beta.succeed("hotspare apply")
    beta.fail("systemctl is-active hotspare-replicate@data.service")
    alpha.wait_until_succeeds("hotspare-replicate status data --json | jq -e '[.copies[] | select(.node == \"beta\" and .counts)] | length == 0'")
    wait_equal(alpha, witness)
    t.assertEqual(alpha.get_unit_property("cluster-lease.service", "MainPID"), gate)
    assert "already" in alpha.succeed("hotspare volume replace-peer data beta witness")

with subtest("the primary loses its power: the newcomer leads, with everything"):
    before = wait_writes(alpha)
    alpha.crash()
    witness.wait_for_unit("cluster-up.service", timeout=60)
    nothing_is_lost(witness, before)
    wait_writes(witness)
    beta.fail("systemctl is-active cluster-primary.target")

with subtest("alpha is gone for good: beta takes its place at once, with a new copy"):
    witness.wait_until_succeeds("hotspare status --json | jq -e '.groups[] | select(.name == \"default\") | .copies == [\"witness\"]'")
    told = witness.succeed("hotspare volume replace-peer data alpha beta")
    assert "in place of alpha" in told, told
    beta.copy_text(FILE, witness.succeed(f"cat {FILE}"))
    beta.succeed("hotspare volume create data --again; systemctl start hotspare-arbiter hotspare-heartbeat hotspare-leased; hotspare apply")
    wait_equal(witness, beta)
    wait_writes(witness)
