# Services with the shape that NixOS gives them (nginx, PostgreSQL, a container, a target) run only on the primary once a group names them.
# lab-packages: postgresql-17 podman crun busybox-static
from fixtures.nixos_steps import LONG_LEASE, switch_command, wait_until_healthy
from machines.nixos_store import documented

SERVICES = """{ config, lib, pkgs, ... }: {
  boot.extraSystemdUnitPaths = [ "/etc/systemd-mutable/system" ];
  services.postgresql.enable = config.networking.hostName != "witness";
  systemd.targets.chat.wants = [ "network-online.target" ];
  systemd.services.chat = { wantedBy = [ "chat.target" "multi-user.target" ]; script = "exec sleep infinity"; };
  services.hotspare.groups.default = {
    services = [ "postgresql.service" "chat.target" ];
    footprint = lib.mkForce "warn"; # PostgreSQL has no volume here.
    exclude = [ "/var/lib/postgresql" ];
    probes = [ { exec = [ "/bin/sh" "-c" "grep -q root /etc/passwd" ]; timeout = "10s"; } ];
  };
  environment.etc."hotspare/health.d/tools".source = pkgs.writeShellScript "tools" "type grep ip modinfo nft tc > /run/hotspare-health/tools 2>&1 || true";
}"""
# Podman runs inside a test container here, and has no registry.
NESTED_PODMAN = """{ config, lib, pkgs, ... }: lib.mkIf (config.networking.hostName != "witness") {
  environment.etc."containers/containers.conf".text = "[containers]\\nkeyring=false\\npids_limit=0\\n[engine]\\ncgroup_manager='cgroupfs'";
  environment.etc."containers/storage.conf".text = "[storage]\\ndriver='vfs'\\nrunroot='/run/containers'\\ngraphroot='/var/lib/containers/storage'";
  virtualisation.oci-containers.containers.app = {
    cmd = [ "/busybox" "sleep" "1001" ];
    extraOptions = [ "--privileged" "--network=host" "--ulimit=host" "--pull=never" "--stop-timeout=60" ];
  };
  systemd.services.podman-app = {
    preStart = "/usr/bin/tar -c -C /usr/bin busybox | podman import - localhost/app";
  };
}"""
CONTAINER = "pgrep -r R,S,D -fx '/busybox sleep 1001'"

systems = testbed.store.build_documented_flake(testbed.generate_keys(), [LONG_LEASE, SERVICES, documented("container.nix"), NESTED_PODMAN])
testbed.install(systems)
for node in (witness, alpha, beta):
    node.start()

with subtest("all services start on the primary, and its probe finds its programs"):
    wait_until_healthy(alpha)
    for unit in ("nginx", "postgresql", "postgresql-setup", "podman-app", "chat"):
        alpha.wait_for_unit(f"{unit}.service")
    beta.fail("systemctl is-active nginx postgresql postgresql-setup podman-app chat")

with subtest("the DHCP client stays outside the gate"):
    beta.require_unit_state("dhcpcd.service")
    t.assertEqual(alpha.get_unit_property("dhcpcd.service", "Slice"), "system.slice")

with subtest("a switch succeeds on the standby"):
    beta.succeed(switch_command(systems["beta"]))

with subtest("health checks find their programs"):
    t.assertNotIn("not found", beta.wait_until_succeeds("grep -w tc /run/hotspare-health/tools && cat /run/hotspare-health/tools"))

with subtest("doctor tests nginx on the standby and finds no fault"):
    beta.succeed("hotspare doctor --start")
    alpha.succeed("hotspare status")

with subtest("the periodic doctor detects a broken nginx configuration"):
    beta.succeed("echo broken > /run/broken; mount --bind /run/broken /nix/store/*-nginx.conf; systemctl start hotspare-doctor.service")
    beta.succeed("umount /nix/store/*-nginx.conf; journalctl -u hotspare-doctor.service | grep 'unexpected end of file'")
    beta.succeed("systemctl start hotspare-doctor.service")
    wait_until_healthy(alpha)

with subtest("after a partition, the container and the database are frozen before the standby takes over"):
    alpha.succeed(CONTAINER)
    alpha.block()
    beta.wait_for_unit("cluster-lease.service")
    for pid in alpha.succeed(f"{CONTAINER}; pgrep -r R,S,D -x 'postgres|nginx'").split():
        alpha.succeed(f"grep -x 'frozen 1' /sys/fs/cgroup$(sed -n s/^0:://p /proc/{pid}/cgroup)/cgroup.events")
    beta.wait_until_succeeds(f"{CONTAINER} && pg_isready")

with subtest("a switch succeeds on the former primary"):
    alpha.unblock()
    alpha.wait_for_unit("cluster-standby.target")
    alpha.fail(f"{CONTAINER} || pgrep -r R,S,D -x 'postgres|nginx'")
    wait_until_healthy(beta)
    alpha.succeed(switch_command(systems["alpha"]))
    alpha.fail("systemctl is-active nginx postgresql postgresql-setup podman-app chat")
