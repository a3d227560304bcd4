# MariaDB with its own replication. See docs/guides/mariadb-replication.md.
{ config, pkgs, ... }:
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "mariadb";
  services.hotspare.groups.default = {
    replica = {
      service = "mysql.service";
      adapter = "mariadb";
      first = "alpha";
    };
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 3306 ];
  services.mysql = {
    enable = config.services.hotspare.isCandidate;
    package = pkgs.mariadb;
  };
}
