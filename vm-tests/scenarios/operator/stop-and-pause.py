# One group is stopped, started, restarted and paused from any node, while the other stays protected.
# Scripts learn from --json whether a command has changed something.
# lab-packages: openssh-server openssh-client
import json

from fixtures.convergence import group_status, invocations, wait_for
from packages import logins

CONFIG = "/etc/hotspare/cluster.kdl"


def changes(node, command):
    return json.loads(node.succeed(f"hotspare {command} --json 2>/dev/null", timeout=120))["changed"]


def change_once(node, command):
    t.assertEqual([changes(node, f"{command} {it}") for it in ("--dry-run", "--yes", "--dry-run", "")], [True, True, False, False], command)


def runs_on(unit):
    return [node.name for node in (alpha, beta) if node.execute(f"systemctl is-active {unit}")[0] == 0]


def reboot(*nodes):
    for node in nodes:
        node.shutdown()
    for node in nodes:
        node.start()


for node in (alpha, beta, witness):
    (node.root / "etc/systemd/system/job.service").write_text("[Service]\nExecStart=sleep infinity\n")
    with (node.root / CONFIG[1:]).open("a") as file:
        file.write('group tasks {\n    candidates beta alpha\n    unit job.service\n    outage-budget "4s"\n}\n')
start_all()
logins(alpha, beta, witness)
alpha.succeed("hotspare status --wait 60s", timeout=90)

with subtest("a stop from the witness is deliberate, and outlasts resume, switchover and reboots"):
    alpha.succeed("hotspare switchover --group tasks --to alpha")
    nginx = invocations(alpha, "nginx")
    change_once(witness, "stop tasks")
    t.assertEqual((runs_on("job"), invocations(alpha, "nginx")), ([], nginx))
    for node in (alpha, beta, witness):
        t.assertIn("STOPPED", node.succeed("hotspare status --wait 30s --json | jq '.. | .label? // empty'"))
    alpha.succeed("hotspare resume")
    t.assertIn("hotspare start tasks", beta.fail("hotspare switchover tasks 2>&1"))
    reboot(beta, alpha)
    t.assertIn("STOPPED  an operator has stopped tasks", beta.wait_until_succeeds("hotspare status", timeout=90))
    t.assertEqual(runs_on("job"), [])
    witness.crash()
    beta.wait_until_succeeds("(hotspare status || true) | grep 'tasks is stopped, and witness is unreachable'")
    witness.start()
    witness.wait_until_succeeds("hotspare status", timeout=90)

with subtest("it starts and restarts on its last primary"):
    change_once(beta, "start --group tasks")
    t.assertEqual(runs_on("job"), ["alpha"])
    before = invocations(alpha, "job")
    t.assertTrue(changes(witness, "restart tasks"))
    t.assertEqual(runs_on("job"), ["alpha"])
    t.assertNotEqual(invocations(alpha, "job"), before)
    alpha.succeed("hotspare status --wait 60s", timeout=90)

with subtest("a start repairs a paused group whose restart has failed, and a restart outlasts Ctrl-C"):
    alpha.succeed("hotspare pause default; echo 'bad;' > /etc/nginx/conf.d/bad.conf")
    t.assertIn("hotspare resume default", alpha.fail("hotspare status"))
    alpha.fail("hotspare restart")
    alpha.succeed("rm /etc/nginx/conf.d/bad.conf")
    t.assertTrue(changes(beta, "start"))
    t.assertEqual(runs_on("nginx"), ["alpha"])
    alpha.succeed("hotspare resume default", "hotspare status --wait 90s", timeout=120)
    alpha.execute("timeout -s INT 0.3 hotspare restart tasks")
    alpha.wait_for_unit("job.service")
    alpha.succeed("hotspare status --wait 60s", timeout=90)

with subtest("out and back take another node's name"):
    change_once(witness, "out beta")
    t.assertIn("no standby can take over", alpha.fail("hotspare out --dry-run 2>&1"))
    beta.succeed("test -e /var/lib/hotspare/out")
    change_once(alpha, "back beta")
    t.assertFalse(changes(alpha, "back witness"))
    t.assertIn("no node gamma", alpha.fail("hotspare out gamma 2>&1"))
    alpha.succeed("hotspare status --wait 60s", timeout=90)

with subtest("only the paused group stays down after a power cut"):
    t.assertFalse(changes(alpha, "switchover default --to alpha"))
    change_once(witness, "pause")
    change_once(witness, "resume")
    change_once(witness, "pause tasks")
    alpha.succeed("hotspare restart tasks")
    wait_for("pause", lambda: group_status(beta, "tasks").get("paused"), beta)
    alpha.crash()
    beta.wait_for_unit("nginx.service")
    wait_for("expiry", lambda: group_status(beta, "tasks")["holder"] is None, beta)
    beta.fail("systemctl is-active job")
    change_once(beta, "resume tasks")
    beta.wait_for_unit("job.service")
    alpha.start()
    beta.succeed("hotspare status --wait 90s", timeout=120)

with subtest("a push and an addition change something once"):
    beta.succeed(f"sed -i 's/\"4s\"/\"5s\"/' {CONFIG}")
    change_once(beta, "push")
    t.assertFalse(changes(alpha, "apply"))
    change_once(beta, "setup --group tasks --address 192.0.2.110/24")
    beta.wait_until_succeeds("ip -o address | grep 192.0.2.110/")

with subtest("the cluster is dissolved once"):
    t.assertEqual([changes(beta, f"dissolve {it}") for it in ("--dry-run", "--yes", "--yes")], [True, True, False])
