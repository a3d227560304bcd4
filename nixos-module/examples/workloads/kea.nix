# A Kea DHCP server. See docs/guides/kea.md.
{ config, lib, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "kea";
  services.hotspare.groups.default = {
    services = [ "kea-dhcp4-server.service" ];
    addressOrder = "first";
    probes = [
      {
        exec = [
          "/bin/sh"
          "-c"
          "PATH=/run/current-system/sw/bin; ss -Hlun src 192.0.2.100:67 | grep -q ."
        ];
      }
    ];
    volumes.data = {
      backing = "/dev/vdb";
      create = true;
      mount.path = "/var/lib/private/kea";
      mount.options = [ "sync" ]; # Kea does not flush its lease file
    };
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedUDPPorts = [ 67 ];
  services.kea.dhcp4 = {
    enable = isCandidate;
    settings = {
      interfaces-config = {
        interfaces = [ "eth1/192.0.2.100" ];
        service-sockets-require-all = true;
      };
      lease-database.type = "memfile";
      authoritative = true;
      subnet4 = [
        {
          id = 1;
          subnet = "192.0.2.0/24";
          pools = [ { pool = "192.0.2.128/26"; } ];
        }
      ];
    };
  };
  users = lib.mkIf isCandidate {
    users.kea.uid = 400;
    groups.kea.gid = 400;
  };
}
