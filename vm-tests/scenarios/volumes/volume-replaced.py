# One edit of `candidates` adds, removes or replaces a replica while the primary keeps its role. No other data is overwritten, and the
# newcomer takes over with every write.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"
from volumes import make_copies, nothing_is_lost, wait_equal, wait_writes

FILE, IMAGE = "/etc/hotspare/cluster.kdl", "/var/lib/data.img"

make_copies(alpha, beta, witness)
start_all()
alpha.wait_for_unit("cluster-up.service")
wait_equal(alpha, beta)
wait_writes(alpha)
gate = alpha.get_unit_property("cluster-lease.service", "MainPID")
text = alpha.succeed(f"cat {FILE}")


def deploy(candidates: str, *nodes) -> None:
    for node in nodes:
        node.copy_text(FILE, text.replace('candidates "alpha" "beta"', f"candidates {candidates}"))
        node.succeed("hotspare apply")


with subtest("a new candidate does not overwrite a file that has data"):
    witness.succeed(f"echo precious > {IMAGE}; systemctl start hotspare.target")
    deploy("alpha beta witness", witness, beta, alpha)
    witness.wait_until_succeeds("(hotspare status -v || true) | grep 'data.img is not empty'", timeout=60)
    t.assertEqual(witness.succeed(f"cat {IMAGE}"), "precious\n")

with subtest("it creates a file of the primary's size, and gets all data"):
    witness.succeed(f"rm {IMAGE}")
    wait_equal(alpha, witness)
    t.assertEqual(int(witness.succeed(f"stat -c %s {IMAGE}")), 64 << 20)
    wait_equal(alpha, beta)
    wait_writes(alpha)

with subtest("a former candidate leaves the in-sync set, and keeps its disk"):
    deploy("alpha witness", alpha, witness, beta)
    beta.fail("systemctl is-active hotspare-replicate@data.service")
    beta.succeed(f"test -s {IMAGE}")
    alpha.wait_until_succeeds("hotspare status --json | jq -e '.groups[0].copies | sort == [\"alpha\", \"witness\"]'")
    wait_equal(alpha, witness)
    t.assertEqual(alpha.get_unit_property("cluster-lease.service", "MainPID"), gate)

with subtest("the primary loses its power, and the newcomer takes over with every write"):
    before = wait_writes(alpha)
    alpha.crash()
    witness.wait_for_unit("cluster-up.service", timeout=60)
    nothing_is_lost(witness, before)
    wait_writes(witness)
    beta.fail("systemctl is-active cluster-primary.target")

with subtest("the last in-sync replica cannot be removed"):
    witness.wait_until_succeeds("hotspare status --json | jq -e '.groups[0].copies == [\"witness\"]'")
    witness.copy_text(FILE, text)
    t.assertIn("no other node has the latest writes", witness.fail("hotspare apply 2>&1"))

with subtest("the former candidate replaces the dead one, and its old replica gets every write that it has missed"):
    deploy("witness beta", witness, beta)
    wait_equal(witness, beta)
    witness.succeed("hotspare-replicate verify data")
    before = wait_writes(witness)
    witness.succeed("hotspare switchover")
    beta.wait_for_unit("cluster-up.service")
    nothing_is_lost(beta, before)
