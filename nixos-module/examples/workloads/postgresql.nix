# PostgreSQL on a replicated volume. See docs/guides/postgresql.md.
{ config, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "postgresql";
  services.hotspare.groups.default = {
    services = [ "postgresql.target" ];
    volumes.data = {
      backing = "/dev/vdb";
      create = true;
      mount.path = "/var/lib/postgresql";
    };
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 5432 ];
  services.postgresql = {
    enable = isCandidate;
    enableTCPIP = true;
    authentication = "host all all 192.0.2.0/24 scram-sha-256";
  };
}
