# On NixOS, a volume works with configFile and keyFile, state in the documented paths is enough for a cold start, and `force` needs no deployment.
# lab-slow: yes
import re

from cluster import REPO
from fixtures.nixos_steps import LONG_LEASE, switch_command, wait_until_healthy

KEY = "persist/node.key"
OWN_FILE = """{ config, pkgs, ... }: {
  services.hotspare = {
    configFile = pkgs.writeText "own.kdl" config.services.hotspare.configText;
    keyFile = "/persist/node.key";
    firewallVolumePorts = [ 7403 ];
    groups.default.volumes.data = { backing = "/persist/data.img"; frontend = "socket"; };
  };
}"""
ADDED_VOLUME = '{ services.hotspare.groups.default.volumes.cache = { backing = "/persist/cache.img"; frontend = "socket"; port = %s; }; }'
# A line as `hotspare force` has printed it for the options, which a flake may keep or lose.
PASTED = '{ services.hotspare.forced = { count = 1; reason = "a fire destroyed both machines"; lost = [ "beta" "witness" ]; }; }'
VOTES = "(hotspare status -v || true) | grep '{} (quorum)'"
UNRELATED = '{ environment.etc.unrelated.text = "new"; }'
nodes = (witness, alpha, beta)
keys = testbed.generate_keys(KEY)


def build(*modules):
    return testbed.store.build_documented_flake(keys, [LONG_LEASE, OWN_FILE, *modules])


def reinstall(node):
    node.execute("systemctl is-system-running --wait")
    node.succeed("systemctl stop hotspare-converge hotspare-arbiter hotspare-keep; rm -r /var/lib/hotspare* /etc/hotspare/last-good")
    node.reboot()


def assert_alpha_is_undisturbed():
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep '(quorum)'", timeout=10)
    alpha.require_unit_state("cluster-up.service")
    t.assertEqual(alpha.get_unit_property("cluster-lease.service", "InvocationID"), gate)


systems, moved_port, own_port, unrelated = build(), build(ADDED_VOLUME % "null"), build(ADDED_VOLUME % 7410), build(UNRELATED)
pasted = build(PASTED)
testbed.install(systems)

with subtest("a switch succeeds before the volume has been created"):
    for node in nodes:
        node.execute("systemctl is-system-running --wait")
        node.succeed(switch_command(systems[node.name]))

with subtest("the replicas get the key and connect through the firewall"):
    alpha.succeed("truncate -s 16M /persist/data.img; hotspare-replicate create data --first")
    beta.succeed("truncate -s 16M /persist/data.img; hotspare-replicate create data")
    wait_until_healthy(alpha)
    alpha.succeed("hotspare doctor")

with subtest("a new volume may not take the port of an existing one"):
    t.assertIn("7403", beta.fail(switch_command(moved_port["beta"])))
    beta.succeed(f"bash {own_port['beta']}/pre-switch-checks")

with subtest("a switch that adds a volume to the file starts its replication"):
    beta.succeed(switch_command(own_port["beta"]))
    beta.wait_for_unit("hotspare-replicate@cache.service")
    beta.succeed("systemctl stop hotspare-replicate@cache.service", switch_command(systems["beta"]))

with subtest("events are explained without a journal catalog"):
    t.assertEqual(alpha.execute("journalctl --list-catalog | grep -ci hotspare")[1], "0\n")
    t.assertGreater(len(alpha.succeed("hotspare events -x")), len(alpha.succeed("hotspare events")) + 200)

with subtest("push refuses to change a generated configuration"):
    refusal = alpha.fail("hotspare push")
    t.assertIn("NixOS", refusal)
    t.assertNotIn("/usr/share", refusal)

with subtest("the cluster starts when only the documented state has survived"):
    persistent = ["nixos", *re.findall(r'"/var/lib/([\w-]+)"', (REPO / "nixos-module/persistence.nix").read_text())]
    for node in nodes:
        node.succeed(f"cd /var/lib; ls | grep -Evx '{'|'.join(persistent)}' | xargs rm -rf; rm -f /etc/hotspare/last-good")
    for node in nodes:
        node.crash()
    for node in nodes:
        node.start()
    wait_until_healthy(alpha)

with subtest("force restores service on a read-only /etc"):
    beta.crash()
    witness.crash()
    alpha.wait_until_succeeds("(hotspare status || true) | grep suspended")
    alpha.wait_until_fails("(hotspare status -v || true) | grep '(quorum)'")
    alpha.succeed("mount --bind -o ro /etc /etc; hotspare force --yes --lost beta --lost witness --reason 'a fire destroyed both machines'")
    alpha.wait_until_succeeds("curl -s -m 1 http://vip/")

with subtest("the override survives a boot"):
    alpha.succeed("umount --lazy /etc")
    alpha.reboot()
    alpha.wait_for_unit("cluster-primary.target")
    gate = alpha.get_unit_property("cluster-lease.service", "InvocationID")

with subtest("it also survives apply, and switches with and without the option"):
    for command in (switch_command(unrelated["alpha"]), "hotspare apply", switch_command(pasted["alpha"]), switch_command(systems["alpha"])):
        alpha.succeed(command, "grep 'forced count=1' /run/hotspare-config/active")
        assert_alpha_is_undisturbed()
    alpha.succeed("readlink -f /etc/hotspare/cluster.kdl | grep ^/nix/store/")

with subtest("a lost candidate that boots its old disk gets no vote"):
    beta.start()
    beta.wait_for_unit("hotspare-leased.service", timeout=20)
    beta.log(beta.fail("sleep 12; hotspare status"))  # outlasts the boot grace period
    t.assertEqual(beta.get_unit_property("cluster-lease.service", "ActiveEnterTimestampMonotonic"), "0")
    alpha.fail("grep -w back /run/hotspare-config/active")
    assert_alpha_is_undisturbed()

with subtest("both nodes are reinstalled from the unchanged flake, and regain their votes"):
    for node in (beta, witness):
        reinstall(node)
    alpha.wait_until_succeeds(VOTES.format("alpha, beta, witness"), timeout=240)
    assert_alpha_is_undisturbed()
    wait_until_healthy(alpha)
