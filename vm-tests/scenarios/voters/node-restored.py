# A node returns from an old snapshot unaided, and the manual's procedure replaces the only voter. No outdated data is promoted.
# lab-slow: yes
FILE = "/etc/hotspare/cluster.kdl"
GROUP = """group "db" {
    candidates "alpha" "beta"
    outage-budget "8s"; boot-grace "2s"
    replica "db.service" first="alpha"
    unit "writer.service"
}
"""
text = (alpha.root / FILE[1:]).read_text().partition('group "')[0] + GROUP
for node in (alpha, beta, witness):
    (node.root / FILE[1:]).write_text(text)
    for unit in ("db", "writer"):
        (node.root / f"etc/systemd/system/{unit}.service").write_text("[Service]\nExecStart=sleep infinity\n")
start_all()


def record(node, members):
    """Records an in-sync set on the primary, and returns its epoch."""
    node.wait_for_unit("writer.service", timeout=90)
    epoch = int(node.succeed("hotspare-lease in-sync db --json | jq .epoch"))
    node.succeed(f"hotspare-lease in-sync db --epoch {epoch} {members}")
    return epoch


def assert_alpha_waits(reason):
    alpha.wait_until_succeeds("(hotspare-lease show db --json || true) | jq -e '.quorum and .holder == null'", timeout=90)
    alpha.wait_until_succeeds(f"(hotspare status -v || true) | grep '{reason}'")
    alpha.fail("hotspare switchover db --to alpha")
    alpha.fail("systemctl is-active writer")


record(alpha, "alpha beta")
alpha.succeed("tar -cf /root/snapshot.tar -C / var/lib/hotspare var/lib/hotspare-arbiter")
alpha.wait_until_succeeds("hotspare switchover --to beta", timeout=60)  # the only group needs no name
record(beta, "alpha beta")

with subtest("a restored node learns that it has left the in-sync set"):
    alpha.block()
    epoch = record(beta, "beta")
    alpha.succeed("systemctl stop hotspare-leased hotspare-arbiter; tar -xf /root/snapshot.tar -C /")
    alpha.crash()
    alpha.start()
    alpha.wait_until_succeeds("journalctl -b -u hotspare-arbiter | grep 'copied the state of the other voters'")
    t.assertEqual(record(beta, "beta"), epoch)
    beta.crash()
    assert_alpha_waits("the latest writes are on beta")

with subtest("a reinstalled first node that is the only voter does not start with empty data"):
    witness.crash()
    alpha.succeed("systemctl stop hotspare-leased hotspare-arbiter; rm -r /var/lib/hotspare/* /var/lib/hotspare-arbiter/*")
    alpha.crash()
    single = text + 'voters "alpha"\nforced count=1 reason="the only voter was lost"\n'
    for node in (alpha, beta):
        (node.root / FILE[1:]).write_text(single)
    alpha.start()
    assert_alpha_waits("the first start waits for beta")
    beta.start()
    assert_alpha_waits("beta has data")

with subtest("the node with the latest data continues, in a later epoch"):
    for node in (alpha, beta):
        node.copy_text(FILE, single.replace('first="alpha"', 'first="beta"'))
        node.succeed("hotspare apply")
    for node in (alpha, beta):
        node.succeed("rm -f /var/lib/hotspare/db.begun; systemctl restart hotspare-leased")
    t.assertGreater(record(beta, "beta"), epoch)
