# Three copies at two sites: two that count, and one far away that nobody waits for. A way to it that is cut or a copy there that
# stands still holds up nobody; it follows whoever leads and never leads by itself. When the site of the two has burned down, what
# is there is a past of the data, and an operator can go on with it.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"; hold-down "2s"
import json

from volumes import make_copies, nothing_is_lost, wait_equal, wait_writes

FILE = "/etc/hotspare/cluster.kdl"
FLUSHED_EVERY, UNDER_WAY = 200, 16  # of lab-volume


def wait_follows(node) -> dict:
    """The copy on witness follows, by the word of `node`, which leads."""
    want = "[.copies[] | select(.node == \"witness\" and .up_to_date and .lag)] | length == 1"
    node.wait_until_succeeds(f"hotspare-replicate status data --json | jq -e '{want}'", timeout=60)
    said = json.loads(node.succeed("hotspare-replicate status data --json"))
    [copy] = [copy for copy in said["copies"] if copy["node"] == "witness"]
    assert copy["in_sync"] is False, copy
    return copy


def journal(node, what: str) -> str:
    return node.execute(f"journalctl -b -o cat -u hotspare-replicate@data | grep '{what}'")[1]


def allow_behind(mebibytes: int) -> None:
    """The primary alone judges by it. One MiB is what the writer does in the blink of an eye: a healthy copy is left behind then, too."""
    alpha.copy_text(FILE, text.replace("256MiB", f"{mebibytes}MiB"))
    alpha.succeed("hotspare apply")
    alpha.wait_until_succeeds(f"hotspare-replicate status data --json | jq -e 'any(.copies[]; .up_to_date and .lag.bytes_max == {mebibytes << 20})'", timeout=60)
    wait_equal(alpha, beta, ready=False)


make_copies(alpha, beta, witness)
start_all()
alpha.wait_for_unit("cluster-up.service")
wait_equal(alpha, beta)
text = alpha.succeed(f"cat {FILE}").replace('candidates "alpha" "beta"', 'candidates "alpha" "beta" "witness"')
text = text.replace('frontend "socket"', 'frontend "socket"; asynchronous "witness" lag="20s" lag-bytes="256MiB"', 1)

with subtest("a third candidate far away: it gets everything, follows, and does not count"):
    for node in (alpha, beta, witness):
        node.copy_text(FILE, text)
    witness.succeed("hotspare-replicate create data")
    witness.succeed("systemctl start hotspare-leased.service; hotspare apply")
    beta.succeed("hotspare apply")
    alpha.succeed("hotspare apply")
    copy = wait_follows(alpha)
    t.assertEqual((copy["lag"]["bytes_max"], copy["lag"]["milliseconds_max"]), (256 << 20, 20000))
    wait_equal(alpha, beta)
    alpha.wait_until_succeeds("hotspare-replicate status data | grep -A1 'witness: streaming, out of sync' | grep 'limit: 268435456 bytes, 20000 ms'")
    wait_writes(alpha)

with subtest("the way to it is cut: nobody waits, it is missed once, and it follows again when there is one"):
    news = "journalctl -o cat --cursor-file=/tmp/told -u hotspare-replicate@data"
    alpha.succeed(f"{news} > /dev/null")
    alpha.succeed("ip route add unreachable 192.0.2.4; ip route add unreachable 198.51.100.4")
    alpha.wait_until_succeeds("hotspare-replicate status data --json | jq -e '[.copies[] | select(.node == \"witness\" and .up_to_date)] | length == 0'")
    wait_writes(alpha)
    t.assertEqual(journal(alpha, "waiting for the replica on witness"), "")
    alpha.wait_until_succeeds("test $(journalctl -o cat -u hotspare-replicate@data | grep -c '^cannot connect to the replica at.*No route') -ge 2")
    # The connection times out after four seconds; the calls begin then.
    witness.wait_until_succeeds("hotspare-replicate status data | grep -E 'last message from the primary: ([7-9]|[0-9]{2,}) s ago'")
    missed = [line for line in alpha.succeed(news).splitlines() if line.startswith("cannot connect to the replica at")]
    t.assertEqual(len(missed), 2, missed)  # once for each of its addresses, which are called several times a second
    alpha.succeed("ip route del unreachable 192.0.2.4; ip route del unreachable 198.51.100.4")
    wait_follows(alpha)

with subtest("it stands still: it is left behind, and made equal when it goes on"):
    allow_behind(1)
    witness.succeed("systemctl kill -s STOP hotspare-replicate@data")
    alpha.wait_until_succeeds("journalctl -o cat -u hotspare-replicate@data | grep 'the replica on witness exceeded its lag limit'")
    wait_writes(alpha)
    t.assertEqual(journal(alpha, "waiting for the replica on witness"), "")
    witness.succeed("systemctl kill -s CONT hotspare-replicate@data")
    wait_follows(alpha)
    allow_behind(256)
    wait_equal(alpha, beta)

with subtest("all copies are compared under load, that one too"):
    alpha.succeed("hotspare-replicate verify data")
    wait_follows(alpha)

with subtest("the role is handed over: it follows the new primary, and is not asked to lead"):
    before = wait_writes(alpha)
    alpha.succeed("hotspare switchover")
    beta.wait_for_unit("cluster-up.service")
    nothing_is_lost(beta, before)
    wait_equal(beta, alpha)
    wait_writes(beta)  # nothing is sent before
    wait_follows(beta)
    witness.succeed("hotspare-replicate status data | grep 'last message from the primary: 0 s ago'")
    witness.succeed("(hotspare status -v || true) | grep 'standby for beta; not eligible: its replica is not in sync (it is asynchronous)'")
    wait_writes(beta)

with subtest("the site of the two burns down under load, disks and all: what is left does not lead by itself"):
    wait_follows(beta)
    last = wait_writes(beta)
    for node in (beta, alpha):
        node.crash()
    witness.wait_until_succeeds("hotspare status --json | jq -e '[.groups[].quorum] | any | not'", timeout=60)
    witness.fail("systemctl is-active cluster-lease.service cluster-primary.target")

with subtest("an operator goes on with it: it is a past of the data, and everything that was flushed before its newest record is there"):
    witness.succeed("hotspare force --yes --lost alpha --lost beta --reason 'the site of the two has burned down'")
    witness.wait_until_succeeds("(hotspare status -v || true) | grep 'its replica is not in sync'", timeout=60)
    witness.succeed("hotspare force --yes --volume data --reason 'the site of the two has burned down, with its disks'")
    witness.wait_for_unit("cluster-up.service", timeout=120)
    newest = int(witness.succeed("lab-volume check /var/log/acknowledged 1"))
    nothing_is_lost(witness, newest - FLUSHED_EVERY - UNDER_WAY)
    log.info(f"{last} and a little more was acknowledged, {newest} is the newest record there")
    wait_writes(witness)
