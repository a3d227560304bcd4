# On NixOS, a volume works with configFile and keyFile, state in the documented paths is enough for a cold start, and `force` outlasts boots, switches and rollbacks.
# lab-slow: yes
# lab-unhealthy: beta stays lost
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
LOST = 'services.hotspare.forced = { count = 1; reason = "a fire destroyed both machines"; lost = [ "beta" "witness" ]; };'
BACK = LOST.replace("};", 'back = [ "witness" ]; };')
VOTES = BACK.replace("};", 'votes = [ "witness" ]; };')
UNRELATED = '{ environment.etc.unrelated.text = "new"; }'
nodes = (witness, alpha, beta)
keys = testbed.generate_keys(KEY)


def build(*modules):
    return testbed.store.build_documented_flake(keys, [LONG_LEASE, OWN_FILE, *modules])


def missing_options():
    return re.findall(r"services\.hotspare\..*", alpha.execute("hotspare status 2>/dev/null")[1])


def assert_alpha_is_undisturbed():
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep '(quorum)'", timeout=10)
    alpha.require_unit_state("cluster-up.service")
    t.assertEqual(alpha.get_unit_property("cluster-lease.service", "InvocationID"), gate)


systems, moved_port, own_port, unrelated = build(), build(ADDED_VOLUME % "null"), build(ADDED_VOLUME % 7410), build(UNRELATED)
forced = build(f"{{ {BACK} }}")
restored = build(f"{{ {VOTES} }}")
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
    t.assertEqual(missing_options(), [LOST])

with subtest("the override survives a boot"):
    alpha.succeed("umount --lazy /etc")
    alpha.reboot()
    alpha.wait_for_unit("cluster-primary.target")
    t.assertEqual(missing_options(), [LOST])

with subtest("the next step builds on it, and survives an unrelated switch"):
    gate = alpha.get_unit_property("cluster-lease.service", "InvocationID")
    advice = alpha.succeed("hotspare force --back witness")
    t.assertIn(BACK, advice)
    t.assertEqual(missing_options(), [BACK])
    alpha.succeed(switch_command(unrelated["alpha"]), "test -e /etc/unrelated", "systemctl reload hotspare-leased")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep '(quorum)'")
    t.assertEqual(missing_options(), [BACK])

with subtest("neither apply nor a switch with other cluster settings undoes it"):
    t.assertIn(BACK, alpha.fail("hotspare apply"))
    t.assertIn(BACK, alpha.fail(switch_command(own_port["alpha"])))

with subtest("the printed option ends the emergency without a restart of the group"):
    alpha.succeed(switch_command(forced["alpha"]))
    alpha.wait_until_succeeds("cmp /etc/hotspare/cluster.kdl /etc/hotspare/last-good")
    t.assertEqual(missing_options(), [])
    t.assertEqual(alpha.get_unit_property("cluster-lease.service", "InvocationID"), gate)

with subtest("a lost voter is reinstalled with the printed option"):
    witness.wait_for_unit("hotspare-arbiter.service", timeout=30)
    witness.execute("systemctl is-system-running --wait")
    witness.succeed("systemctl stop hotspare-arbiter hotspare-keep; rm -r /var/lib/hotspare* /etc/hotspare/last-good")
    witness.succeed(f"ln -sfT {forced['witness']} /nix/var/nix/profiles/system")
    witness.reboot()
    assert_alpha_is_undisturbed()

with subtest("a rollback does not undo the override"):
    t.assertIn(BACK, alpha.succeed(switch_command(unrelated["alpha"]), timeout=40))
    t.assertEqual(missing_options(), [BACK])
    assert_alpha_is_undisturbed()

with subtest("a lost candidate that boots its old generation gets no vote, even after the survivor has booted one too"):
    beta.start()
    alpha.reboot()
    alpha.wait_for_unit("cluster-up.service", timeout=40)
    gate = alpha.get_unit_property("cluster-lease.service", "InvocationID")
    t.assertEqual(missing_options(), [BACK])
    beta.wait_for_unit("hotspare-leased.service", timeout=20)
    beta.log(beta.fail("sleep 12; hotspare status"))  # outlasts the boot grace period
    t.assertEqual(beta.get_unit_property("cluster-lease.service", "ActiveEnterTimestampMonotonic"), "0")
    assert_alpha_is_undisturbed()

with subtest("the reinstalled voter regains its vote with the option that it prints"):
    advice = witness.wait_until_succeeds("hotspare force --vote", timeout=70)
    for node in (alpha, witness):
        node.succeed(switch_command(restored[node.name]), timeout=40)
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'alpha, witness (quorum)'", timeout=20)
    t.assertEqual(missing_options(), [])
    assert_alpha_is_undisturbed()
    t.assertIn(VOTES, advice)
    t.assertIn("nixos-rebuild switch", advice)
