# Valkey with its own replication. See docs/guides/valkey-replication.md.
{ config, pkgs, ... }:
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "valkey";
  services.hotspare.groups.default = {
    replica = {
      service = "redis-shop.service";
      adapter = "valkey";
      first = "alpha";
    };
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 6379 ];
  services.redis = {
    package = pkgs.valkey;
    servers.shop = {
      enable = config.services.hotspare.isCandidate;
      port = 6379;
      bind = null;
      appendOnly = true;
      requirePassFile = "/var/lib/secrets/valkey";
    };
  };
}
