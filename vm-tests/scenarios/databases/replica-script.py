# The manual's script manages Valkey as a `replica` unit: the gate kills it with the lease, it restarts read-only, and a replica
# that was dropped or emptied is not promoted.
# lab-packages: valkey-server
# lab-unhealthy: alpha is backing off after its promotion was refused
import textwrap

from cluster import REPO
from matrix.guide import APT_INSTALL, BLOCK
from nspawn import sh

CONFIG = "etc/hotspare/cluster.kdl"
SETTINGS = '    outage-budget "4s"; hold-down "1s"; boot-grace "2s"\n    candidates'
for language, _, file, indented in BLOCK.findall((REPO / "docs/internals/replica-scripts.md").read_text()):
    text = APT_INSTALL.sub("", textwrap.dedent(indented))
    for node in (alpha, beta, witness):
        if language == "kdl":
            nodes = (node.root / CONFIG).read_text().partition('group "')[0]
            (node.root / CONFIG).write_text(nodes + text.replace("    candidates", SETTINGS))
        elif file:
            (node.root / file.lstrip("/")).write_text(text)
        else:
            sh("chroot", str(node.root), "sh", "-ec", text)
start_all()
confirmed = []


def expect_primary(node, *standbys):
    """Waits for the in-sync set, and checks every confirmed write. With a standby, adds one."""
    names = " ".join(sorted(member.name for member in (node, *standbys)))
    node.wait_until_succeeds(f"systemctl is-active cluster-primary.target && hotspare-lease in-sync default | grep \"in_sync='{names}'\"", timeout=60)
    t.assertEqual(client.succeed("valkey-cli -h vip lrange writes 0 -1").split(), confirmed)
    if standbys:
        node.wait_until_succeeds("hotspare status --json | jq -e '.groups[0].candidates | all(.holder or .ready)'", timeout=60)
        confirmed.append(str(len(confirmed)))
        replies = client.succeed(f"printf 'rpush writes {confirmed[-1]}\\nwaitaof 1 1 20000\\n' | valkey-cli -h vip")
        t.assertEqual(replies.split(), [str(len(confirmed)), "1", "1"])


with subtest("the first node is promoted, and the other one joins the set"):
    expect_primary(alpha, beta)

with subtest("only the primary records, in its own epoch, a set of candidates that contains itself"):
    epoch = int(alpha.succeed("hotspare-lease in-sync default --json | jq .epoch"))
    for node, arguments, status, message in [
        (beta, f"--epoch {epoch} beta", 1, "is not the primary"),
        (alpha, f"--epoch {epoch + 1} alpha", 1, "the current epoch"),
        (alpha, f"--epoch {epoch} beta", 64, "must contain the primary"),
        (alpha, f"--epoch {epoch} alpha witness", 64, "is not a candidate"),
        (alpha, f"--epoch {epoch} --stamp {2**48} alpha", 64, "too large"),
    ]:
        result = node.execute(f"hotspare-lease in-sync default {arguments}")
        t.assertEqual(result[0], status, result)
        t.assertIn(message, result[1])

with subtest("a switchover stops the unit cleanly and starts it again"):
    alpha.succeed("hotspare switchover --to beta")
    expect_primary(beta, alpha)
    alpha.succeed("grep 'ready to exit' /var/log/valkey/valkey-server.log")

with subtest("a primary that is cut off is killed, and restarts read-only"):
    beta.block()
    expect_primary(alpha)
    beta.wait_until_succeeds("valkey-cli set x 1 | grep READONLY")
    beta.succeed("journalctl -u valkey-server | grep status=9/KILL")

with subtest("the dropped replica is not promoted"):
    alpha.crash()
    beta.unblock()
    beta.wait_until_succeeds("(hotspare status || true) | grep 'the latest writes are on alpha'")
    beta.fail("hotspare switchover --to beta")
    beta.succeed("valkey-cli set x 1 | grep READONLY")
    alpha.start()
    expect_primary(alpha, beta)

with subtest("an emptied node in the set is not promoted, and does not empty the other one"):
    alpha.block()
    beta.crash()
    alpha.crash()
    sh("chroot", str(alpha.root), "sh", "-ec", "rm -r /var/lib/valkey/*")
    alpha.start()
    alpha.wait_until_succeeds("journalctl -b -u valkey-role@primary | grep 'restored or emptied'", timeout=60)
    beta.start()
    beta.wait_until_succeeds("systemctl is-active cluster-primary.target", timeout=60)
    t.assertEqual(client.succeed("valkey-cli -h vip lrange writes 0 -1").split(), confirmed)
