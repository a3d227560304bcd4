# A refused edit does not become active through a command, a reload, a restart, a reboot or a copy to a standalone witness.
# lab-packages: openssh-server openssh-client
# lab-config: outage-budget "8s"
# lab-slow: yes
# lab-unhealthy: failover is paused, and the groups are stopped
import json
import re

from packages import logins

FILE = "/etc/hotspare/cluster.kdl"
START_WITNESS = "setsid -f hotspare witness >>/run/witness.log 2>&1"
RESTART = "systemctl daemon-reload; systemctl restart hotspare-arbiter hotspare-leased hotspare-heartbeat"
LOCAL = 'group "local" { candidates "alpha"; removed-data "1f"; unit "local.service"; outage-budget "8s"; }\n'
OTHER_KEY = "k8TKgT8DfNqaWXhcV8yt8bOBJUFpHCKVIN5rVDVVGHU="

good = (alpha.root / FILE[1:]).read_text() + LOCAL
CHANGES = {
    "only alpha has it": good.replace('"alpha"; removed', '"alpha" "beta"; removed'),
    "the key of alpha": re.sub('(?<=node "alpha" key=")[^"]+', OTHER_KEY, good),
    "renam": good.replace('cluster "lab"', 'cluster "other"'),
    "cannot change the voters": good + 'voters "beta"\n',
}


def witness_digest():
    return json.loads(witness.wait_until_succeeds("hotspare status 2>/dev/null"))[0]["config"]


def assert_beta_runs(text, digest):
    beta.succeed("systemctl start hotspare-keep")
    for copy in ("/etc/hotspare/last-good", "/run/systemd/generator/hotspare-sources/default.kdl"):
        t.assertEqual(beta.succeed(f"cat {copy}"), text)
    t.assertEqual(beta.succeed("cat /run/hotspare/digest"), digest)


for node in (alpha, beta, witness):
    (node.root / FILE[1:]).write_text(good)
    (node.root / "etc/systemd/system/local.service").write_text("[Service]\nExecStart=sleep infinity\n")
for link in (witness.root / "etc/systemd/system/multi-user.target.wants").glob("hotspare*"):
    link.unlink()
start_all()
witness.succeed("ln -sf lab-witness /usr/bin/hotspare", START_WITNESS)
logins(alpha, beta, witness)
alpha.wait_for_unit("cluster-up.service")
alpha.wait_for_unit("local.service")
admitted = witness_digest()
gate = alpha.get_unit_property("cluster-lease.service", "InvocationID")

for reason, text in CHANGES.items():
    with subtest(f"every path refuses: {reason}"):
        beta.copy_text(FILE, text)
        for command in ("push --force", "apply", "apply --dry-run"):
            t.assertIn(reason, beta.fail(f"hotspare {command} 2>&1"))
        t.assertIn(reason, beta.succeed("hotspare check"))
        beta.succeed(RESTART)
        assert_beta_runs(good, admitted)
        status = beta.execute("hotspare status 2>&1")[1]
        t.assertIn(reason, status)

        witness.copy_text(FILE, text)
        witness.wait_until_succeeds(f"grep 'ignoring.*{reason}' /run/witness.log")
        t.assertEqual(witness_digest(), admitted)

with subtest("a reboot keeps the admitted configuration"):
    beta.succeed("sync")
    beta.crash()
    beta.start()
    beta.wait_for_unit("cluster-standby.target")
    assert_beta_runs(good, admitted)
    beta.fail("systemctl is-active nginx")
    t.assertEqual(alpha.get_unit_property("cluster-lease.service", "InvocationID"), gate)

with subtest("a standalone witness follows a harmless edit by itself, and other nodes when it is applied"):
    harmless = good.replace('node "beta"', 'node "beta" room=9')
    witness.copy_text(FILE, harmless)
    witness.wait_until_succeeds(f"hotspare status | jq -e '.[0].config != \"{admitted}\"'")
    beta.copy_text(FILE, harmless)
    beta.succeed(RESTART)
    assert_beta_runs(good, admitted)
    beta.succeed("hotspare apply")
    assert_beta_runs(harmless, witness_digest())

with subtest("a command applies what a restart cannot check"):
    renamed = harmless.replace('cluster "lab"', 'cluster "other"')
    alpha.wait_until_succeeds("hotspare pause")
    alpha.succeed("systemctl start cluster-standby.target cluster-standby@local.target")
    beta.copy_text(FILE, renamed)
    beta.wait_until_succeeds("hotspare push --force --dry-run", 60)
    beta.succeed("hotspare push --force", RESTART)
    assert_beta_runs(renamed, witness_digest())
