# The vote of a dead witness moves to a new machine without an outage, although the command is killed and resumed on another node.
# lab-packages: openssh-server openssh-client sudo polkitd
# lab-spares: cloud
# lab-config: outage-budget "8s"
# lab-slow: yes
import json

from packages import logins
from fixtures.watcher import start_watching, stop_watching

FILE = "/etc/hotspare/cluster.kdl"
ACTIVE = "/run/hotspare-config/active"
COMMAND = "hotspare voters alpha beta cloud"


def interrupt(node, watched, condition):
    """Runs the command on `node`, and kills it as soon as `condition` holds on `watched`."""
    node.succeed(f"systemd-run -q --collect --unit=change -E HOME=/root {COMMAND}")
    watched.wait_until_succeeds(condition, 90)
    node.succeed("systemctl kill --signal=KILL change")
    for other in (alpha, beta, cloud):
        other.wait_until_fails("pgrep -f '^(/usr/bin/)?hotspare node'")


def hold(*nodes):
    """Keeps the nodes from taking the next stage, as a running command does."""
    for node in nodes:
        node.succeed("systemd-run -q --collect --unit=hold flock /run/hotspare-change.lock sleep infinity")


def register(node, group):
    """Returns the state of a group at the node's voter."""
    reply = node.succeed("echo '{\"recipient\":{},\"op\":\"voter-status\"}' | hotspare node 2>/dev/null")
    return next(it for it in json.loads(json.loads(reply)["text"])["groups"] if it["name"] == group)


start_all()
logins(alpha, beta, witness, cloud)
alpha.wait_until_succeeds("hotspare status", 60)
client.wait_until_succeeds("curl -sf -m 1 http://vip/who | grep -x alpha")
start_watching(client)
epoch = register(alpha, "default")["epoch"]

with subtest("invalid lists are refused, and a dry run changes nothing"):
    t.assertIn("odd number", alpha.fail("hotspare voters alpha beta witness cloud"))
    t.assertIn("beta is listed twice", alpha.fail("hotspare voters alpha beta 192.0.2.2"))
    t.assertIn("already are", alpha.succeed("hotspare voters witness beta alpha"))
    t.assertIn("cloud will join the cluster as a witness at 192.0.2.5", alpha.succeed(f"{COMMAND} --dry-run"))
    cloud.fail("test -e /etc/hotspare/node.key")

with subtest("a node leaves only after the others have accepted its removal"):
    alpha.succeed("hotspare add-node cloud", timeout=120)
    t.assertIn("another command is changing", alpha.fail("flock /run/hotspare-change.lock hotspare remove-node cloud"))
    cloud.succeed(f"test -e {FILE} && systemctl is-active hotspare-leased")
    t.assertIn("applied on all nodes", alpha.succeed("hotspare remove-node cloud", timeout=120))
    cloud.fail(f"test -e {FILE}")
    beta.fail(f"grep cloud {FILE}")

with subtest("a prepared change can be cancelled"):
    interrupt(alpha, cloud, "systemctl is-active hotspare-arbiter")
    t.assertEqual(cloud.execute("hotspare voters")[0], 75)
    cloud.succeed("hotspare status --json | jq -e '.[0].answers == []'")  # It has no reports, which is not an outage.
    t.assertIn("cloud has left the cluster", beta.succeed("hotspare voters alpha beta witness"))
    t.assertEqual(alpha.succeed("hotspare voters"), "voters: alpha, beta, witness (generation 0)\n")

with subtest("with the witness dead, the first stage is interrupted twice"):
    witness.crash()
    interrupt(alpha, alpha, f"grep prepare {ACTIVE}")
    interrupt(beta, cloud, "systemctl is-active hotspare-arbiter")
    hold(alpha, beta, cloud)
    cloud.wait_until_succeeds("hotspare voters", 90)
    beta.succeed("hotspare-lease hold jobs --timeout 20 -- true")
    lock = register(beta, "jobs")["epoch"]
    t.assertLess(register(cloud, "jobs")["epoch"], lock)

with subtest("a stage cannot be skipped"):
    alpha.succeed(f"sed s/prepare/done/ {ACTIVE} > /tmp/skipped.kdl")
    t.assertIn("cannot change the voters", alpha.fail("hotspare apply --dry-run --file /tmp/skipped.kdl"))

with subtest("the new voter loses power, and a node takes the joint stage without a command"):
    cloud.crash()
    cloud.start()
    cloud.wait_for_unit("ssh.service")
    alpha.succeed("systemctl stop hold")
    alpha.wait_until_succeeds(f"grep joint {ACTIVE}", 90)
    beta.succeed(f"grep prepare {ACTIVE}")
    alpha.succeed(f"sed s/joint/done/ {ACTIVE} > /tmp/early.kdl")
    t.assertIn("alpha is not ready for the new voters", alpha.fail("hotspare apply --dry-run --file /tmp/early.kdl"))
    alpha.succeed(f"cp {FILE} /tmp/own.kdl; cp /tmp/early.kdl {FILE}")
    t.assertIn("alpha is not ready for the new voters", alpha.fail("hotspare apply"))
    alpha.succeed(f"cp /tmp/own.kdl {FILE}")

with subtest("the command is repeated on the new witness, and no file has a record"):
    beta.succeed("systemctl stop hold")
    t.assertIn("the voters are now alpha, beta, cloud", cloud.succeed(COMMAND, timeout=120))
    for path in (FILE, ACTIVE):
        t.assertEqual(len({node.succeed(f"cat {path}") for node in (alpha, beta, cloud)}), 1)
    t.assertNotRegex(alpha.succeed(f"cat {FILE}"), 'generation|previous-voters|node "witness"')
    t.assertEqual(register(cloud, "jobs")["epoch"], lock, "the state of an idle group is transferred")
    t.assertEqual(list(stop_watching(client)), ["alpha"])
    t.assertEqual(register(alpha, "default")["epoch"], epoch)

with subtest("the former witness cannot give a node with the old configuration a majority"):
    witness.start()
    beta.succeed(f"cp {FILE} /tmp/current.kdl")
    beta.succeed("rm -f /etc/hotspare/last-good /var/lib/hotspare-keep/last-good")  # bypasses the admission
    beta.copy_text(FILE, witness.succeed(f"cat {FILE}"))
    beta.succeed("systemctl restart hotspare-arbiter hotspare-leased")
    t.assertIn("refused", register(beta, "jobs"))
    beta.wait_until_succeeds("(hotspare status --json || true) | jq -e '.groups[0].voters[] | select(.name == \"witness\") | .answering'")
    beta.fail("hotspare-lease hold jobs --timeout 5 -- true")
    beta.succeed(f"cp /tmp/current.kdl {FILE}; hotspare apply")

with subtest("the standby takes over with the new witness"):
    beta.wait_until_succeeds("hotspare status")
    alpha.crash()
    client.wait_until_succeeds("curl -sf -m 1 http://vip/who | grep -x beta")
    beta.succeed("hotspare-lease hold jobs --timeout 20 -- true")
    t.assertEqual([register(cloud, group)["epoch"] for group in ("default", "jobs")], [epoch + 1, lock + 1])
