# A Samba file server. See docs/guides/samba.md.
{ config, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "samba";
  services.hotspare.groups.default = {
    services = [ "samba.target" ];
    exclude = [ "/var/lib/samba" ]; # "private dir" keeps the accounts on the volume
    volumes.data = {
      backing = "/dev/vdb";
      create = true;
      mount.path = "/srv/samba";
    };
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 445 ];
  services.samba = {
    enable = isCandidate;
    settings.global = {
      "netbios name" = "FILES";
      "private dir" = "/srv/samba/private";
    };
    settings.files = {
      path = "/srv/samba/files";
      "read only" = "no";
      "sync always" = "yes";
    };
  };
  systemd.tmpfiles.rules = [
    "d /srv/samba/private 0700"
    "d /srv/samba/files 1777"
  ];
}
