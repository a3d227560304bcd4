# A cluster with a pinned Valkey primary is upgraded from the latest release node by node. The pin holds, either version follows the other, and no confirmed write is lost.
# lab-packages: valkey-server openssh-server
# lab-release: 0.7.0
# lab-slow: yes
from manual_pair import epoch, wait_for_status
from databases.replicated_valkey import Valkey
from fixtures.upgrade import RollingUpgrade

KEY = "cat /etc/hotspare/node.key"
cluster = RollingUpgrade("0.7.0", alpha, beta, witness)
db = Valkey([alpha, beta, witness], client)


def lease_term():
    return epoch(alpha), alpha.get_unit_property(db.UNIT, "MainPID")


def wait_for_json(node, condition):
    node.wait_until_succeeds(f"(hotspare status --json || true) | jq -e '.groups[0] | {condition}'")


with subtest("the release sets up replication and pins the primary"):
    db.create(alpha)
    db.set_up("--outage-budget 6s", 'hold-down "1s"; boot-grace "2s"')
    db.expect_protected(alpha)
    t.assertIn("default is pinned to alpha", beta.succeed("hotspare pause --pin"))
    before = lease_term()

with subtest("the majority is upgraded while the primary is isolated, and keeps the promise that the release stored"):
    alpha.block()
    cluster.upgrade(witness)
    cluster.upgrade(beta)
    wait_for_json(alpha, ".voters[1].silent_ms > 8000")
    beta.wait_until_succeeds("hotspare resume")
    wait_for_status(beta, "--takeover-from alpha")
    beta.fail("hotspare switchover --to beta", db.IS_WRITABLE)
    alpha.unblock()
    wait_for_status(alpha, "^OK .*runs on alpha")
    db.expect_protected(alpha)
    t.assertEqual(lease_term(), before)

for node, other in ((alpha, beta), (beta, alpha)):
    with subtest(f"{node.name} pushes, rolls back, rotates a key and hands over to the other version"):
        text = cluster.configuration()
        cluster.push_from(node)
        node.succeed("hotspare config rollback --yes")
        t.assertEqual(cluster.configuration(), text)
        key = other.succeed(KEY)
        node.succeed(f"hotspare rotate-key {other.name} --yes", timeout=120)
        t.assertNotEqual(other.succeed(KEY), key)
        db.expect_protected(node)
        db.switch_to(other)
        t.assertIn(other.name, node.succeed("hotspare timeline"))

with subtest("the pinned primary is upgraded without a restart of its server"):
    t.assertIn("default is pinned to alpha", alpha.succeed("hotspare pause --pin"))
    before = lease_term()
    cluster.upgrade(alpha)
    wait_for_json(alpha, ".pin.effective")
    alpha.succeed("hotspare resume")
    wait_for_json(beta, ".pin == null")
    db.expect_protected(alpha)
    t.assertEqual(lease_term(), before)

with subtest("failover is automatic again"):
    alpha.crash()
    db.expect_primary(beta)
    t.assertEqual(epoch(beta), before[0] + 1)
