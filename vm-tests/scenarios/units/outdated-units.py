# A standby reports units that do not come from the active configuration, and regenerates them when an edit is undone.
# lab-config: outage-budget "8s"; hold-down "1s"
# lab-slow: yes
FILE = "/etc/hotspare/cluster.kdl"
ADDRESS = 'address "192.0.2.100/24" interface="eth1"'
IS_REPORTED = "(! hotspare status -v) | grep 'loaded units do not match the active configuration'"
HAS_SECOND_ADDRESS = "systemctl cat cluster-lease.service | grep -F 192.0.2.101/24"
start_all()
alpha.wait_until_succeeds("hotspare status", 120)
alpha.require_unit_state("cluster-primary.target")
old = alpha.succeed(f"cat {FILE}")
new = old.replace(ADDRESS, f"{ADDRESS}; {ADDRESS.replace('100', '101')}")
t.assertNotEqual(old, new)

with subtest("a former primary whose file was edited again before the handover"):
    alpha.succeed("hotspare pause")  # the running group does not follow the change
    for node in (witness, beta, alpha):
        node.copy_text(FILE, new)
        node.succeed("hotspare apply")
    alpha.copy_text(FILE, new.replace('hold-down "1s"', 'hold-down "2s"'))
    beta.wait_until_succeeds("hotspare switchover --to beta", 60)
    beta.succeed("hotspare resume")
    beta.wait_until_succeeds(IS_REPORTED, 30)
    alpha.fail(HAS_SECOND_ADDRESS)
    alpha.copy_text(FILE, new + "// A comment is no edit.\n")
    alpha.wait_until_succeeds(HAS_SECOND_ADDRESS, 30)
    t.assertNotIn("has changed", alpha.execute("hotspare status -v")[1])
    beta.wait_until_succeeds("hotspare status", 30)

with subtest("a standby that has reloaded systemd during an edit"):
    alpha.copy_text(FILE, old)
    alpha.succeed("systemctl daemon-reload")
    alpha.fail(HAS_SECOND_ADDRESS)
    beta.wait_until_succeeds(IS_REPORTED, 30)
    alpha.copy_text(FILE, new)
    alpha.wait_until_succeeds(HAS_SECOND_ADDRESS, 30)
    beta.wait_until_succeeds("hotspare status", 30)
