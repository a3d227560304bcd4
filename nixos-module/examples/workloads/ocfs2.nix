# Two addresses for a service that runs on both nodes, on OCFS2. See docs/guides/ocfs2.md.
# nixpkgs lacks ocfs2-tools, so you must package it, start o2cb and mount /srv/shared yourself.
{ config, lib, ... }:
let
  inherit (config.services.hotspare) isCandidate;
  groupFor = address: {
    outageBudget = "25s";
    checks = [
      { tcp = "127.0.0.1:873"; }
      {
        exec = [
          "/run/current-system/sw/bin/touch"
          "/srv/shared/files/.check"
        ];
        fall = 15;
      }
    ];
    addresses = [
      {
        inherit address;
        interface = "eth1";
      }
    ];
  };
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "ocfs2";
  services.hotspare.groups.default = groupFor "192.0.2.100/24";
  services.hotspare.groups.second = groupFor "192.0.2.101/24" // {
    candidates = [
      "beta"
      "alpha"
    ];
    apart = [ "default" ];
  };

  networking.firewall.allowedTCPPorts = [
    873 # rsync
    7777 # o2cb
  ];
  services.rsyncd = {
    enable = isCandidate;
    settings.sections.files = {
      path = "/srv/shared/files";
      "read only" = false;
      "hosts allow" = "192.0.2.0/24";
    };
  };
  systemd.services.rsync = lib.mkIf isCandidate { unitConfig.RequiresMountsFor = "/srv/shared"; };
}
