# The only copy that counts is gone for good, with its disk: nobody leads, until an operator says whose copy takes its place. That one is
# the data from then on; the old disk, should it turn up again, is not.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"; hold-down "2s"
from volumes import make_copies, wait_writes

FILE = "/etc/hotspare/cluster.kdl"
ACTIVE = "/run/hotspare-config/active"
EQUAL = '[.copies[] | select(.up_to_date and .in_sync)] | length == 1'
OTHER_GROUP = 'group "other" { candidates "beta" "alpha"; outage-budget "4s"; unit "other.service"; }\n'

make_copies(alpha, beta)
start_all()
alpha.wait_for_unit("cluster-up.service")
alpha.wait_until_succeeds(f"hotspare-replicate status data --json | jq -e '{EQUAL}'", timeout=60)
if "other.service" not in alpha.succeed(f"cat {FILE}"):  # NixOS declares it
    for node in (witness, beta, alpha):
        node.copy_text("/etc/systemd/system/other.service", "[Service]\nExecStart=/bin/sleep infinity\n")
        node.copy_text(FILE, node.succeed(f"cat {FILE}") + OTHER_GROUP)
        node.succeed("systemctl daemon-reload && hotspare apply")
alpha.wait_until_succeeds("hotspare status", timeout=60)
wait_writes(alpha)

with subtest("where a copy that counts can lead there is nothing to force"):
    assert "is primary for default and has" in beta.fail("hotspare force --yes --volume data --reason 'I want to see what happens' 2>&1")

with subtest("the standby is away, the primary goes on, and burns down with its disk"):
    beta.crash()
    alpha.wait_until_succeeds("journalctl -o cat -u hotspare-replicate@data | grep 'the replica on beta is out of sync'")
    kept = wait_writes(alpha)
    wait_writes(alpha)
    alpha.succeed("systemctl kill -s STOP hotspare-replicate@data; cp /var/lib/data.img /root/lost.img; sync")
    alpha.crash()

with subtest("what is left does not lead by itself"):
    beta.start()
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'there is no primary; not eligible: its replica is not in sync'", timeout=60)
    assert "is too short" in beta.fail("hotspare force --yes --volume data --reason fire 2>&1")

with subtest("an operator takes it for the data, with a reason"):
    old = beta.succeed("hotspare-replicate status data --json | jq -r .generation").strip()
    beta.wait_for_unit("other.service")
    other = beta.get_unit_property("other.service", "InvocationID")
    t.assertIn("(last in sync: alpha)", beta.succeed("hotspare force --volume data --dry-run"))
    beta.fail(f"grep abandon {ACTIVE}")
    beta.succeed("hotspare force --yes --volume data --reason 'alpha has burned down with its disk'")
    for node in (beta, witness):
        node.wait_until_succeeds(f"""grep 'abandon "{old}" for="beta"' {ACTIVE}""", timeout=30)
        node.fail(f"grep abandon {FILE}")
    beta.wait_for_unit("cluster-up.service", timeout=120)
    new = beta.succeed("hotspare-replicate status data --json | jq -r .generation").strip()
    t.assertNotEqual(new, old)
    found = int(beta.succeed("lab-volume check /var/log/acknowledged 1"))
    log.info(f"{found} records are left of more than {kept}")
    wait_writes(beta)

with subtest("the old disk turns up again: it does not lead, and the other group has kept running"):
    alpha.start()
    alpha.wait_until_succeeds(f"grep abandon {ACTIVE}", timeout=60)
    wait_writes(beta)
    alpha.fail("systemctl is-active cluster-lease.service")
    t.assertEqual(beta.get_unit_property("other.service", "InvocationID"), other)

with subtest("its replica syncs again by itself, and keeps its own data as a saved version"):
    alpha.succeed("hotspare apply", f"grep abandon {ACTIVE}")
    beta.wait_until_succeeds(f"hotspare-replicate status data --json | jq -e '{EQUAL}'", timeout=60)
    beta.wait_until_succeeds("hotspare status --json | jq -e '.groups[] | select(.name == \"default\").candidates[] | select(.name == \"alpha\").ready'", timeout=60)
    size = alpha.succeed("hotspare-replicate status data --json | jq .bytes").strip()
    alpha.succeed("hotspare volume saved data --to /root/saved.img", f"cmp -n {size} /root/lost.img /root/saved.img")
    alpha.succeed("hotspare volume saved data --discard")
    beta.succeed("hotspare switchover default")
    alpha.wait_for_unit("cluster-up.service")
    wait_writes(alpha)
