# A Podman container. See docs/guides/podman.md.
{ config, lib, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "podman";
  services.hotspare.groups.default = {
    services = [ "podman-app.service" ];
    probes = [ { http = "http://127.0.0.1:8080/"; } ];
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 8080 ];
  virtualisation.oci-containers.containers = lib.mkIf isCandidate {
    app = {
      image = "localhost/app";
      extraOptions = [
        "--network=host"
        "--init"
      ];
    };
  };
}
