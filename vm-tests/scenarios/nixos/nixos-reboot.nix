# Adds a service whose stop outlasts the lease, and a stand-in for a VPN.
let
  group.services.hotspare.groups.default.services = [ "slow.service" ];
  # Each stop command leaves a file in /var/log.
  onStop = preStop: {
    inherit preStop;
    wantedBy = [ "multi-user.target" ];
    path = [ "/run/current-system/sw" ];
    script = "exec sleep infinity";
  };
  # hotspare recognises a VPN by the module that defines its unit.
  vpn = { modulesPath, ... }: {
    _file = "${modulesPath}/services/networking/tailscale.nix";
    systemd.services.vpn = onStop "systemctl show -P MainPID hotspare-leased > /var/log/leased-at-vpn-stop";
  };
  candidate = {
    imports = [
      group
      vpn
    ];
    systemd.services.slow = onStop "sleep 10; echo finished > /var/log/slow-stop";
  };
in
{
  nodes = {
    alpha = candidate;
    beta = candidate;
    witness = group;
  };
}
