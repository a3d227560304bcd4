# An OCF resource agent with its monitor action as the probe. See docs/guides/ocf.md.
{ lib, pkgs, ... }:
let
  resource = pkgs.writeShellScriptBin "ocf-files" ''
    export PATH=${
      lib.makeBinPath [
        pkgs.rsync
        pkgs.procps
        pkgs.gawk
      ]
    }:/run/current-system/sw/bin
    export OCF_ROOT=${pkgs.ocf-resource-agents}/usr/lib/ocf OCF_RESOURCE_INSTANCE=files
    export OCF_RESKEY_binpath=${pkgs.rsync}/bin/rsync OCF_RESKEY_conffile=/etc/rsyncd-files.conf
    exec "$OCF_ROOT/resource.d/heartbeat/rsyncd" "$@"
  '';
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "ocf-files";
  services.hotspare.groups.default = {
    services = [ "ocf-files.service" ];
    probes = [
      {
        exec = [
          "/run/current-system/sw/bin/ocf-files"
          "monitor"
        ];
        user = "root";
        interval = "500ms";
        timeout = "500ms";
      }
    ];
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 873 ];
  environment.systemPackages = [ resource ];
  environment.etc."rsyncd-files.conf".text = ''
    pid file = /run/ocf-files/rsyncd.pid

    [files]
    path = /srv/files
  '';
  systemd.services.ocf-files.serviceConfig = {
    Type = "oneshot";
    RemainAfterExit = true;
    ExecStart = "${resource}/bin/ocf-files start";
    ExecStop = "${resource}/bin/ocf-files stop";
    TimeoutSec = 20;
    RuntimeDirectory = "ocf-files";
  };
}
