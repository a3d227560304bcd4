# An administrator with sudo and no root login sets up a cluster whose witness is beyond NAT, and changes it while a client is served.
# lab-packages: openssh-server openssh-client sudo polkitd
# lab-slow: yes
import json
import shlex

from fixtures.administrator import FILE, as_admin, edit, start_site

SETUP = "hotspare setup alpha admin@192.0.2.2 rented --address 192.0.2.100/24 --unit nginx.service"
PAIR = SETUP.replace(" rented", "")
CONTROL = "busctl call org.hotspare.Control1 /org/hotspare/Control1 org.hotspare.Control1"
nodes = (alpha, beta, witness)


def assert_same_configuration():
    t.assertEqual(len({node.succeed(f"cat {FILE}") for node in nodes}), 1)


def logins(node):
    return node.succeed("journalctl -u ssh -o cat").count("Accepted publickey")


start_site((alpha, beta), client, (witness,), "Host rented\nHostName 198.51.100.4\n")

with subtest("setup refuses two machines, a missing password, a used address and a port that is blocked on the way"):
    status, output = alpha.execute(as_admin(PAIR))
    t.assertEqual(status, 78)
    t.assertRegex(output, r"(?s)Add a third machine.*--quorum-disk.*fencing.*--manual-failover")
    t.assertIn("exactly two nodes", alpha.fail(as_admin(f"{SETUP} --manual-failover")))
    t.assertIn("Failover is manual", alpha.succeed(as_admin(f"{PAIR} --manual-failover --dry-run")))
    t.assertIn("SUDO_ASKPASS", alpha.fail(as_admin(f"unset SUDO_ASKPASS; setsid -w {SETUP}")))
    client.succeed("nft 'add table ip f; add chain ip f i { type filter hook input priority 0; }; add rule ip f i icmp type echo-request drop'")
    t.assertIn("192.0.2.3 is already in use", alpha.fail(as_admin(SETUP.replace(".100/", ".3/"))))
    client.succeed("nft 'add chain ip f f { type filter hook forward priority 0; }; add rule ip f f udp dport 7401 drop'")
    t.assertIn("alpha cannot reach UDP port 7401 of witness at 198.51.100.4", alpha.fail(as_admin(SETUP)))
    client.succeed("nft delete table ip f")
    alpha.fail(f"test -e {FILE}")

with subtest("setup uses one ssh connection per node and opens a firewall that drops by its last rule"):
    witness.succeed("nft 'add table inet f; add chain inet f i { type filter hook input priority 0; }; add rule inet f i iif != lo meta l4proto udp drop'")
    before = logins(beta)
    output = alpha.succeed(as_admin(SETUP), timeout=180)
    t.assertIn("witness: opened the cluster ports", output)
    t.assertNotIn("other voters", output)
    t.assertEqual(logins(beta), before + 1)
    edit(alpha, 'outage-budget "8s"')
    alpha.succeed(as_admin("hotspare push"))
    alpha.wait_until_succeeds("hotspare status")
    alpha.succeed("hotspare switchover --to beta")
    client.succeed("systemd-run -q --unit=watcher -p Type=notify lab-client 192.0.2.100:80 --out /tmp/seen")

with subtest("push refuses a missing unit or interface and keeps the edit"):
    for line, problem in (('unit "ngnix.service"', "ngnix.service"), ('address "192.0.2.101/24" interface="eth9"', "eth9 does not exist")):
        edit(alpha, line)
        t.assertIn(problem, alpha.fail(as_admin("hotspare push")))
        alpha.succeed(f"grep -F {shlex.quote(line)} {FILE}; sed -i '/ngnix\\|eth9/d' {FILE}")

with subtest("a node that missed a push is visible everywhere, cannot revert it, and catches up"):
    beta.succeed("systemctl stop ssh")
    edit(alpha, 'hold-down "2s"')
    t.assertEqual(alpha.execute(as_admin("hotspare push"))[0], 75)
    beta.succeed("systemctl start ssh")
    for node in nodes:
        node.wait_until_succeeds("hotspare status --json | grep 'differs on .*hotspare config sync'")
    t.assertIn("has missed revision 3 of alpha", beta.fail(as_admin("sudo -A hotspare push")))
    beta.succeed(as_admin("sudo -A hotspare config sync"))
    assert_same_configuration()
    t.assertRegex(alpha.succeed(as_admin("hotspare config list")), r"\n3 .* alpha, beta, witness\n2 ")

with subtest("a rollback restores the previous revision on all nodes"):
    t.assertIn('+ hold-down "2s"', alpha.succeed(as_admin("hotspare config diff")))
    alpha.succeed(as_admin("hotspare config rollback"))
    assert_same_configuration()
    beta.fail(f"grep hold-down {FILE}")

with subtest("of two simultaneous pushes one succeeds, and the other edit is kept"):
    for node, seconds in ((alpha, 3), (beta, 4)):
        edit(node, f'hold-down "{seconds}s"')
    for node in (alpha, beta):
        node.succeed(f"systemd-run -q sh -c {shlex.quote(as_admin('hotspare push') + '; echo $? > /run/pushed')}")
    statuses = {node: int(node.wait_until_succeeds("grep . /run/pushed", 120)) for node in (alpha, beta)}
    t.assertEqual(sorted(statuses.values()), [0, 1])
    assert_same_configuration()
    loser = max(statuses, key=statuses.get)
    loser.succeed(f"grep 'hold-down .{3 if loser is alpha else 4}s' {FILE}.replaced; rm {FILE}.replaced")

with subtest("the keys of the standby and the witness are replaced"):
    before = [node.succeed("cat /etc/hotspare/node.key") for node in nodes]
    alpha.succeed(as_admin("sudo -A hotspare rotate-key alpha witness"), timeout=300)
    t.assertEqual([node.succeed("cat /etc/hotspare/node.key") == old for node, old in zip(nodes, before, strict=True)], [False, True, False])
    beta.wait_until_succeeds("hotspare status")

with subtest("the client saw no outage"):
    client.succeed("systemctl stop watcher")
    seen = json.loads(client.succeed("cat /tmp/seen"))
    t.assertEqual(seen["turns"], ["beta"])
    beta.succeed("hotspare status --json | jq -e '.groups[0].epoch == 2'")

with subtest("polkit decides who may control the cluster over D-Bus"):
    t.assertIn("Access denied", alpha.fail(f"setsid -w {as_admin(f'{CONTROL} Pause')}"))
    alpha.copy_text("/etc/polkit-1/rules.d/50-test.rules", 'polkit.addRule(function (action) { if (action.id.indexOf("org.hotspare.") == 0) return polkit.Result.YES; });')
    t.assertEqual(alpha.wait_until_succeeds(as_admin(f"{CONTROL} Pause")), 's "paused"\n')
    alpha.succeed("hotspare status --json | jq -e .paused", as_admin(f"{CONTROL} Resume"))
    t.assertIn("not a candidate", alpha.fail(f"{CONTROL} Switchover ss default nowhere"))
    beta.wait_until_succeeds("hotspare status")
    alpha.succeed(as_admin(f"{CONTROL} Switchover ss default alpha"))
    alpha.wait_until_succeeds("hotspare status")
    alpha.succeed(as_admin(f"{CONTROL} Out && {CONTROL} Back"))
    beta.require_unit_state("nginx.service")

with subtest("the standby takes over after a power cut, also when the router has forgotten its mappings"):
    beta.wait_until_succeeds("hotspare status")
    client.succeed("ip link set eth2 down; ip link set eth2 up")
    beta.crash()
    client.wait_until_succeeds("curl -sf -m 1 http://vip/who | grep -x alpha")
    beta.start()
    beta.wait_for_unit("ssh.service")
    alpha.wait_until_succeeds("hotspare status")

with subtest("dissolve keeps a backup, closes the firewall, and prints the command that undoes it"):
    undo = alpha.succeed(as_admin("sudo -A hotspare dissolve --yes")).split("run on every node:\n")[1].splitlines()[0]
    witness.fail("nft list ruleset | grep hotspare")
    witness.succeed("nft delete table inet f")
    for node in nodes:
        node.succeed(f"test ! -e {FILE}; {undo}")
    client.wait_until_succeeds("curl -sf -m 1 http://vip/who", 60)
