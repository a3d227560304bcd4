# A NixOS switch refuses the rolling upgrade of an unsupported release. After a full stop, the cluster boots with its data.
# lab-packages: libnbd-bin fuse3 e2fsprogs procps rsync
# lab-release: 0.6.0
# lab-slow: yes
from fixtures.nixos_edits import Site
from fixtures.nixos_steps import switch_command
from fixtures.nixos_upgrade import start_on_release

site = Site(testbed, alpha, beta, witness, client)
start_on_release(site, "0.6.0", frozenset({"disk", "wiki"}))
systems = site.build(site.features)
nodes = (beta, alpha, witness)

with subtest("no running node installs the new generation"):
    for node in nodes:
        generations = "readlink /run/current-system /nix/var/nix/profiles/system"
        before = node.succeed(generations)
        t.assertIn("Upgrade with a full stop", node.fail(switch_command(systems[node.name]) + " 2>&1"))
        t.assertEqual(node.succeed(generations), before)
    alpha.succeed("hotspare status")

with subtest("after a full stop, the checks pass and each node boots the new generation"):
    for node in (beta, alpha):
        node.succeed("systemctl stop 'hotspare-enter*.service' 'cluster-standby*.target' 'cluster-primary*.target'")
        node.succeed("while systemctl list-jobs 'cluster-lease*.service' | grep stop; do sleep 1; done", timeout=60)
    for node in (beta, alpha):
        node.succeed("systemctl stop hotspare-leased.service")
    for node in nodes:
        node.succeed("systemctl stop 'hotspare*'")
    for node in nodes:
        system = systems[node.name]
        node.succeed(f"bash -eu {system}/pre-switch-checks {system} boot", f"ln -sfT {system} /nix/var/nix/profiles/system")
    for node in nodes:
        node.shutdown()
    for node in nodes:
        node.start()
    site.wait_until_in_effect(120)

with subtest("the other candidate has the data too"):
    site.roles()[0].succeed("hotspare switchover")
    site.wait_until_in_effect(60)
