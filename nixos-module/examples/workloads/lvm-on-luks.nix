# Two logical volumes on an encrypted, replicated volume. See docs/guides/lvm-on-luks.md.
{ config, lib, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "lvm-on-luks";
  services.hotspare.groups.default = {
    services = [ "nginx.service" ];
    volumes.data = {
      backing = "/dev/vdb";
      create = true;
      luks.keyFile = "/etc/hotspare/data.key";
      lvm.volumeGroup = "shop";
      lvm.mounts = [
        {
          path = "/srv/uploads";
          logicalVolume = "uploads";
          options = [ "sync" ];
        }
        {
          path = "/srv/logs";
          logicalVolume = "logs";
        }
      ];
    };
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 80 ];
  services.nginx = {
    enable = isCandidate;
    virtualHosts.default.locations."/".extraConfig = ''
      root /srv/uploads;
      dav_methods PUT;
      access_log /srv/logs/access.log;
    '';
  };
  systemd = lib.mkIf isCandidate {
    services.nginx.serviceConfig.ReadWritePaths = [
      "/srv/uploads"
      "/srv/logs"
    ];
    tmpfiles.rules = [
      "d /srv/uploads 0750 nginx nginx"
      "d /srv/logs 0750 nginx nginx"
    ];
  };
}
