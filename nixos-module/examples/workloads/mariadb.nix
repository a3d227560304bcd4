# MariaDB on a replicated volume. See docs/guides/mariadb.md.
{ config, pkgs, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "mariadb";
  services.hotspare.groups.default = {
    services = [ "mysql.service" ];
    volumes.data = {
      backing = "/dev/vdb";
      create = true;
      mount.path = "/var/lib/mysql";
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
    enable = isCandidate;
    package = pkgs.mariadb;
  };
}
