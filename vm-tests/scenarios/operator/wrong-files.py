# Whatever has become of cluster.kdl, what runs goes on, a standby takes over, and somebody is told: another program's file, thousands of mistakes,
# a pipe, a file that the daemons may not read. Our own commands leave none of these behind.
# lab-config: outage-budget "6s"
import json
import shlex

REASON = 'room “2” is gone & so is room 3:\nMESSAGE_ID=0 "$(id)" \\ %n'
GOOD, FILE = "/etc/hotspare/last-good", "/etc/hotspare/cluster.kdl"
start_all()
alpha.wait_for_unit("cluster-primary.target")
beta.wait_until_succeeds("hotspare status --json | grep '\"ready\": true'")
for node in (alpha, beta):
    node.wait_until_succeeds(f"cmp {FILE} {GOOD}")
pid = alpha.get_unit_property("nginx.service", "MainPID")


def refused(node, command, status, message):
    found, text = node.execute(f"{command} 2>&1")
    t.assertEqual(found, status, text)
    assert message in text, text


with subtest("a log file is copied over the primary's, and a package has the units made anew: nothing moves"):
    alpha.succeed(f"seq -f 'Dec 18 23:54:15 alpha web[%g]: Started \"nginx.service\" - A {{web}} server.' 12000 > {FILE}")
    alpha.succeed("systemctl daemon-reload", timeout=10)
    assert "AssertPathExists=/run/hotspare-gate/default.open" in alpha.succeed("systemctl cat nginx.service")
    alpha.succeed("(hotspare status -v || true) | grep 'pending: .*/etc/hotspare/cluster.kdl'")
    alpha.require_unit_state("cluster-primary.target")
    t.assertEqual(alpha.get_unit_property("nginx.service", "MainPID"), pid)
    beta.fail("pgrep -x nginx")

with subtest("the standby's has 10,000 mistakes, and then nobody who writes to it: it takes over all the same"):
    beta.succeed(f"seq -f 'unitt \"u%g.service\"' 10000 >> {FILE}")
    beta.succeed("systemctl daemon-reload", timeout=10)
    beta.succeed(f"rm {FILE}; mkfifo -m 644 {FILE}")
    beta.succeed(f"for copy in {GOOD} /var/lib/hotspare-keep/last-good; do chgrp hotspare $copy; chmod 640 $copy; done")
    alpha.crash()
    beta.wait_for_unit("cluster-primary.target", timeout=15)
    t.assertEqual(client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who").strip(), "beta")
    beta.succeed("cmp /run/hotspare-gate/default.kdl /etc/hotspare/last-good")
    beta.fail("runuser -u nobody cat /run/hotspare-gate/default.kdl")  # as closed as the file in force

with subtest("a file that only root can read is refused before it is in force, and no daemon dies of it"):
    beta.succeed(f"rm {FILE}; install -m 600 {GOOD} {FILE}")
    for command in ("check", "apply", "doctor"):
        refused(beta, f"hotspare {command}", 1 if command == "doctor" else 78, f"chmod a+r {FILE}")
    for daemon in ("heartbeat", "arbiter", "leased"):
        beta.succeed(f"systemctl restart hotspare-{daemon}", timeout=15)
    beta.succeed(f"chmod 644 {FILE}; chmod 700 /etc/hotspare")  # and so with its folder, which has the usual copy, too
    refused(beta, "hotspare doctor", 1, "chmod a+x /etc/hotspare")
    for daemon in ("heartbeat", "arbiter", "leased"):
        beta.succeed(f"systemctl restart hotspare-{daemon}", timeout=15)
    beta.succeed("chmod 755 /etc/hotspare")
    beta.require_unit_state("cluster-primary.target")
    beta.succeed(f"chmod 644 {FILE}; hotspare check")

with subtest("a file that a user can change is a finding, and its good copy is root's; one for the daemons alone has a copy, too"):
    beta.succeed(f"echo >> {FILE}; chown nobody {FILE}; chmod 666 {FILE}; hotspare apply; cmp {FILE} {GOOD}")
    refused(beta, "hotspare doctor", 1, f"{FILE} belongs to nobody")
    t.assertEqual(beta.succeed(f"stat -c '%a %U' {GOOD}").strip(), "644 root")
    beta.succeed(f"chown root:hotspare {FILE}; chmod 640 {FILE}; hotspare apply")
    beta.succeed(f"""jq -cRs '{{op: "install", recipient: {{}}, text: ., open: false}}' {FILE} | hotspare node | grep done""")  # the far end of `hotspare push`
    t.assertEqual(beta.succeed(f"stat -c '%a %U:%G' {FILE} {GOOD}"), "640 root:hotspare\n" * 2)
    beta.succeed(f"chown root:root {FILE}; chmod 644 {FILE}")

with subtest("a witness says that its file is not in force"):
    witness.succeed(f"echo 'group {{' >> {FILE}")
    assert "has errors and is ignored" in witness.execute("script -qec 'hotspare status' /dev/null")[1]
    witness.succeed(f"cp {GOOD} {FILE}")

with subtest("a witness votes in the clusters whose files are good"):
    witness.succeed(f"mkdir /etc/hotspare/clusters.d; sed 's/^cluster .*/cluster \"far\"/' {GOOD} > /etc/hotspare/clusters.d/far.kdl")
    witness.succeed("echo 'group {' > /etc/hotspare/clusters.d/wrong.kdl; systemctl restart hotspare-arbiter")
    witness.wait_until_succeeds("journalctl -b -o cat -u hotspare-arbiter | grep 'wrong.kdl: not voting in this cluster'")
    t.assertEqual(witness.succeed("hotspare status --json | jq -c '[.[].cluster]'").strip(), '["lab","far"]')

with subtest("an operator's umask is none of the cluster's business: a file that a command writes can be read by the daemons"):
    witness.crash()
    beta.wait_until_succeeds("(hotspare status || true) | grep -z 'CUT OFF  beta reaches 1 of 3 voters.*suspended'")
    beta.wait_until_succeeds("! (hotspare status -v || true) | grep '(quorum)'")
    beta.succeed(f"umask 077; hotspare force --yes --lost alpha --lost witness --reason {shlex.quote(REASON)}")
    t.assertEqual(beta.succeed(f"grep -q forced {GOOD}; stat -c '%a %U:%G' {GOOD}").strip(), "640 root:hotspare")  # as last applied
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x beta")
    records = [json.loads(line) for line in beta.succeed("hotspare events --json").splitlines()]
    t.assertIn(REASON, [record.get("HOTSPARE_REASON") for record in records])
