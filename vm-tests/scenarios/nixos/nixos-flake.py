# The flake in docs/nixos.md serves nginx, survives a power cut, and is upgraded and rolled back without a failover.
from fixtures.nixos_steps import HOSTNAME_PAGE, switch_command, switch_without_failover, wait_until_healthy
from machines.nixos_store import documented

WITHOUT_HOTSPARE = "{ lib, ... }: { services.hotspare.enable = lib.mkForce false; }"
CHANGES = """{
  services.nginx.virtualHosts.default.locations."= /new".return = "204";
  services.hotspare.groups.jobs.candidates = [ "alpha" "beta" ];
  services.hotspare.notify.services = [ "page.service" ];
  systemd.services.page = { serviceConfig.Type = "oneshot"; script = "echo $HOTSPARE_EVENT >> /run/pages"; };
}"""
WITHOUT_ALPHA = '{ lib, ... }: { services.hotspare.groups.default.candidates = lib.mkForce [ "beta" ]; services.hotspare.unrelatedUnits = [ "nginx.service" ]; }'
WITH_VOLUME = '{ services.hotspare.groups.default.volumes.cache = { backing = "/var/lib/cache.img"; frontend = "socket"; }; }'
nodes = (witness, alpha, beta)
keys = testbed.generate_keys()


def build(*modules):
    return testbed.store.build_documented_flake(keys, [HOSTNAME_PAGE, *modules])


def wait_until_served_by(node):
    client.wait_until_succeeds(f"curl -sf --max-time 1 http://vip/who | grep -x {node.name}")


with subtest("all generations build"):
    plain, first, unsafe = build(WITHOUT_HOTSPARE), build(), build(WITHOUT_ALPHA)
    with_volume = build(WITH_VOLUME)
    testbed.store.update_package()
    second = build(CHANGES, documented("monitoring.nix"))

with subtest("the machines have a read-only unit directory and no default PATH"):
    testbed.install(plain)
    start_all()
    for node in nodes:
        node.succeed("systemctl is-system-running --wait || ! systemctl --failed")
    t.assertIn("Read-only", alpha.fail("touch /etc/systemd/system/new.service"))
    t.assertEqual(alpha.execute("command systemd-run --pipe --collect /bin/sh -c 'grep root /etc/passwd'")[0], 127)

with subtest("the first switch turns two running web servers into a cluster"):
    for node in nodes:
        node.succeed(switch_command(first[node.name]))
    wait_until_healthy(alpha)
    wait_until_served_by(alpha)
    beta.wait_until_fails("systemctl is-active nginx.service")
    witness.fail("systemctl is-active hotspare-leased.service")
    alpha.succeed("udevadm verify --no-style /etc/udev/rules.d/*hotspare*")

with subtest("the standby takes over after a power cut, and the former primary boots as standby"):
    alpha.crash()
    beta.wait_for_unit("cluster-primary.target")
    wait_until_served_by(beta)
    alpha.start()
    alpha.wait_for_unit("cluster-standby.target")
    wait_until_healthy(beta)

with subtest("a switch upgrades the daemons and nginx without a failover"):
    program = "readlink /proc/$(systemctl show -P MainPID hotspare-leased)/exe"
    old_program, pid = beta.succeed(program), beta.get_unit_property("hotspare-leased.service", "MainPID")
    switch_without_failover(second, beta, witness, alpha)
    t.assertNotEqual(beta.succeed(program), old_program)
    beta.succeed("test /proc/$(systemctl show -P MainPID hotspare-backstop)/exe -ef /run/current-system/sw/bin/hotspare-gate")
    t.assertEqual(beta.get_unit_property("hotspare-leased.service", "MainPID"), pid)
    client.wait_until_succeeds("curl -sf http://vip/new")

with subtest("metrics, health checks and notifications work as declared"):
    t.assertIn("hotspare_", client.succeed("curl -sf http://beta:7390/metrics"))
    witness.wait_until_succeeds("echo replacing a fan > /run/maintenance; (hotspare health || true) | grep 'replacing a fan'")
    witness.succeed("rm /run/maintenance")
    beta.succeed("hotspare switchover default")
    alpha.wait_until_succeeds("journalctl -t cluster | grep 'default moved' && grep -x moved /run/pages")
    wait_until_healthy(alpha)

with subtest("a rollback restores both without a failover"):
    switch_without_failover(first, alpha, witness, beta)
    t.assertEqual(alpha.succeed(program), old_program)
    wait_until_served_by(alpha)
    client.fail("curl -sf http://vip/new")
    alpha.fail("systemctl is-active hotspare-metrics.socket hotspare-notify hotspare-notify@page")

with subtest("a switch that removes a volume stops its replication"):
    beta.succeed(switch_command(with_volume["beta"]))
    beta.wait_for_unit("hotspare-replicate@cache.service")
    beta.succeed(switch_command(first["beta"]))
    beta.wait_until_fails("systemctl is-active hotspare-replicate@cache.service", timeout=15)

with subtest("a switch that would remove the primary from its group changes nothing"):
    t.assertEqual(alpha.execute(switch_command(unsafe["alpha"]))[0], 1)
    t.assertEqual(alpha.succeed("readlink /run/current-system").strip(), first["alpha"])

with subtest("all three machines boot into a working cluster"):
    for node in nodes:
        node.crash()
    start_all()
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who")
    alpha.wait_until_succeeds("hotspare status")
