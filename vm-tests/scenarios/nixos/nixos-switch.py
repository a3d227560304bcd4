# A harmless NixOS switch causes no failover. An unsafe one is refused, and has no effect if it is forced or booted.
# lab-slow: yes
# lab-unhealthy: alpha has switched to a generation without its group
REFUSAL = "cannot change the voters"

start_all()
alpha.wait_for_unit("cluster-primary.target")
beta.wait_until_succeeds("hotspare status --json | grep '\"ready\": true'")
gate = alpha.get_unit_property("cluster-lease.service", "MainPID")
systems = {node.name: node.succeed("realpath /run/booted-system").strip() for node in (alpha, beta)}


def switch(node, name):
    return f"{systems[node.name]}/specialisation/{name}/bin/switch-to-configuration test"


def assert_only_alpha_serves():
    alpha.require_unit_state("cluster-primary.target")
    t.assertEqual(alpha.get_unit_property("cluster-lease.service", "MainPID"), gate)
    beta.require_unit_state("cluster-standby.target")
    beta.fail("systemctl is-active nginx.service")


with subtest("a switch is refused if it removes the primary or replaces the voters"):
    for node, name, reason in ((alpha, "without-alpha", "Run this first"), (beta, "alone", REFUSAL)):
        t.assertIn(reason, node.fail(switch(node, name)))
        t.assertEqual(node.succeed("realpath /run/current-system").strip(), systems[node.name])
    assert_only_alpha_serves()

# The NixOS test driver has no boot loader, so its machines always boot their first generation.
if "testbed" in globals():
    with subtest("a node that boots the refused generation keeps its configuration, and reports why"):
        admitted = beta.succeed("cat /run/hotspare/digest")
        beta.succeed(f"ln -sfT {systems['beta']}/specialisation/alone /nix/var/nix/profiles/system")
        beta.reboot()
        beta.wait_for_unit("cluster-standby.target")
        beta.wait_until_succeeds(f"(hotspare status 2>&1 || true) | grep '{REFUSAL}'", timeout=20)
        alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'", timeout=30)
        t.assertEqual(beta.succeed("cat /run/hotspare/digest"), admitted)
        assert_only_alpha_serves()

with subtest("a harmless switch applies the configuration of the cluster and of the service"):
    for node in (beta, alpha):
        node.succeed(switch(node, "changed"))
        node.wait_until_succeeds("hotspare status --json | grep '\"name\": \"tasks\"'")
    assert_only_alpha_serves()
    client.wait_until_succeeds("curl -sf -o /dev/null -w '%{http_code}' http://vip/new | grep -x 204")

with subtest("a switch that skips the check leaves the group running until it is stopped"):
    alpha.execute("NIXOS_NO_CHECK=1 " + switch(alpha, "without-alpha"))
    t.assertIn("Run this first", alpha.execute("hotspare status")[1])
    assert_only_alpha_serves()
    alpha.execute("systemctl start cluster-standby.target")
    beta.wait_for_unit("cluster-primary.target")
