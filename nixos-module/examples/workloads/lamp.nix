# Apache, PHP and MariaDB. See docs/guides/lamp.md.
{ config, pkgs, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "lamp";
  services.hotspare.groups.default = {
    modules = [
      "mysql"
      "httpd"
    ];
    state.httpd = [ "/var/www" ];
    volumes.data = {
      backing = "/dev/vdb";
      create = true;
    };
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 80 ];
  services.httpd = {
    enable = isCandidate;
    enablePHP = true;
    virtualHosts.shop.documentRoot = "/var/www";
  };
  services.mysql = {
    enable = isCandidate;
    package = pkgs.mariadb;
  };
}
