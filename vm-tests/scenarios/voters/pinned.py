# A pinned primary keeps running while it is isolated, and only a resume or a takeover lets another node replace it.
# lab-slow: yes
from manual_pair import TAKEOVER, epoch, wait_for_status


def isolate(node):
    for vlan in (1, 2):
        node.block_network(vlan)
    node.wait_until_succeeds("(hotspare status --json || true) | jq -e '.groups[0].voters[1].silent_ms > 4000'")


def reconnect(node):
    for vlan in (1, 2):
        node.unblock_network(vlan)


start_all()
wait_for_status(alpha, "^OK .*runs on alpha")
pid = alpha.get_unit_property("nginx.service", "MainPID")

with subtest("the primary runs without quorum, also across a restart of its lease client"):
    t.assertIn("default is pinned to alpha", beta.succeed("hotspare pause --pin"))
    wait_for_status(witness, '"failover":"pinned"')
    isolate(alpha)
    alpha.succeed("systemctl restart hotspare-leased")

with subtest("a promise outlasts a reboot and a resume"):
    beta.crash()
    beta.start()
    beta.wait_until_succeeds("hotspare resume")
    wait_for_status(beta, "--takeover-from alpha")
    beta.fail("hotspare switchover --to beta")
    beta.fail("systemctl is-active nginx.service")

with subtest("the pin ends when the primary is back"):
    reconnect(alpha)
    for node in (alpha, beta):
        wait_for_status(node, "^OK .*runs on alpha")
    t.assertEqual((alpha.get_unit_property("nginx.service", "MainPID"), epoch(alpha)), (pid, 1))

with subtest("a pinned primary restarts a failed service, and warns of a reboot"):
    alpha.succeed("hotspare pause --pin")
    t.assertIn("because alpha is pinned", alpha.wait_until_fails("hotspare out --check"))
    alpha.succeed("systemctl kill -s KILL nginx.service")
    alpha.wait_until_succeeds(f"systemctl show -P MainPID nginx.service | grep -vx -e 0 -e {pid}")
    t.assertEqual(epoch(alpha), 1)

with subtest("an operator takes over from a pinned primary that has died"):
    alpha.succeed("hotspare pause --pin")
    alpha.crash()
    wait_for_status(beta, "--takeover-from alpha")
    beta.succeed(TAKEOVER)
    beta.wait_for_unit("cluster-up.service")
    beta.succeed("hotspare resume")
    alpha.start()
    wait_for_status(alpha, "^OK .*runs on beta")
    t.assertEqual(epoch(beta), 2)

with subtest("failover is automatic again"):
    beta.crash()
    alpha.wait_for_unit("cluster-up.service")
