# A `replica` group that is renamed by hand does not promote its outdated first node, and runs again under its old name.
# lab-slow: yes
# lab-unhealthy: alpha is not in the in-sync set
FILE = "/etc/hotspare/cluster.kdl"
GROUP = """group "old" {
    candidates "alpha" "beta"
    outage-budget "8s"; boot-grace "2s"
    replica "db.service" first="alpha"
    unit "writer.service"
}
"""
text = (alpha.root / FILE.lstrip("/")).read_text().partition('group "')[0] + GROUP
for node in (alpha, beta, witness):
    (node.root / FILE.lstrip("/")).write_text(text)
    for unit in ("db", "writer"):
        (node.root / f"etc/systemd/system/{unit}.service").write_text("[Service]\nExecStart=sleep infinity\n")
start_all()


def record(node, members):
    node.wait_for_unit("writer.service", timeout=90)
    node.succeed(f"hotspare-lease in-sync old --epoch $(hotspare-lease in-sync old --json | jq .epoch) {members}")


def reboot_with(configuration):
    for node in (alpha, beta, witness):
        node.copy_text(FILE, configuration)
        node.succeed("rm -f /etc/hotspare/last-good /var/lib/hotspare-keep/last-good; sync")  # bypasses the admission
        node.crash()
    start_all()


def assert_not_promoted(reason):
    alpha.wait_until_succeeds("(hotspare-lease show new --json || true) | jq -e .quorum", timeout=90)
    alpha.wait_until_succeeds(f"(hotspare status -v || true) | grep '{reason}'")
    for node in (alpha, beta):
        node.fail(f"hotspare switchover new --to {node.name}")
        node.fail("systemctl is-active writer")


record(alpha, "alpha beta")
alpha.wait_until_succeeds("hotspare switchover old --to beta", timeout=60)
record(beta, "beta")

with subtest("the new name has no in-sync set, and no node is promoted"):
    reboot_with(text.replace('group "old"', 'group "new"'))
    assert_not_promoted("belongs to group old")

with subtest("an empty record from a restored disk has the same effect"):
    alpha.succeed("truncate -s 0 /var/lib/hotspare/old.begun; systemctl restart hotspare-leased")
    assert_not_promoted("may belong to group old")

with subtest("the old name promotes the node with the latest writes"):
    reboot_with(text)
    beta.wait_for_unit("writer.service", timeout=90)
