# A bad probe is undone across a change of primary, and a push repairs a group after a node has died with the lock of another push.
# lab-packages: openssh-server
# lab-config: outage-budget "6s"; unit "extra.service"
# lab-slow: yes
# lab-unhealthy: alpha stays off
from fixtures.hiccups import protected
from packages import logins

CONFIG = "/etc/hotspare/cluster.kdl"


def begin_push(node, line):
    node.copy_text(CONFIG, good.replace('unit "extra.service"', f'unit "extra.service"; {line}'))
    node.succeed("rm -f /run/push.*; systemd-run -q sh -c 'hotspare push > /run/push.out 2>&1; echo $? > /run/push.status'")


for node in (alpha, beta):
    (node.root / "etc/systemd/system/extra.service").write_text("[Service]\nExecStart=sh -c 'test ! -e /run/broken && exec sleep infinity'\n")
start_all()
logins(alpha, beta, witness)
protected(alpha, beta)
good = alpha.succeed(f"cat {CONFIG}")

with subtest("each next primary serves without a new probe, and continues its trial"):
    begin_push(witness, 'probe "tcp" "127.0.0.1:81"')
    for old, new in ((alpha, beta), (beta, alpha)):
        old.wait_until_succeeds("systemctl show -P ActiveState cluster-probe-1 | grep -x activating")
        old.succeed("hotspare switchover", timeout=30)
        client.succeed(f"curl -sf -m 2 vip/who | grep -x {new.name}")
    gate = alpha.get_unit_property("cluster-lease.service", "InvocationID")
    witness.wait_until_succeeds("test -s /run/push.status", timeout=100)
    t.assertRegex(witness.succeed("cat /run/push.status /run/push.out"), "(?s)^1\n.*undone.*on alpha: probe tcp 127.0.0.1:81 has failed")
    witness.copy_text(CONFIG, good)
    beta.succeed("hotspare status --wait 40s")
    t.assertEqual(alpha.get_unit_property("cluster-lease.service", "InvocationID"), gate)

with subtest("the lock of a push ends with the node that ran it"):
    begin_push(alpha, 'check "exec" "/usr/bin/sleep" "17" timeout="20s"')
    alpha.wait_until_succeeds("pgrep -fx '/usr/bin/sleep 17'")
    beta.succeed("touch /run/broken")
    alpha.crash()
    for node in (beta, witness):
        node.fail("flock -n /run/hotspare-change.lock true")
    for node in (beta, witness):
        node.succeed("flock -w 40 /run/hotspare-change.lock true")

with subtest("a push that removes a failing unit repairs the group on the only candidate that is left"):
    beta.wait_until_succeeds("(hotspare status || true) | grep 'extra.service failed on beta'")
    beta.succeed(f"sed -i /extra.service/d {CONFIG}")
    t.assertEqual(beta.execute("hotspare push", timeout=150)[0], 75)
    beta.wait_until_succeeds("(hotspare status || true) | grep '^DEGRADED no standby'", timeout=20)
    t.assertNotIn("extra.service", beta.execute("hotspare status; systemctl --failed")[1])
    client.succeed("curl -sf -m 2 vip/who | grep -x beta")
