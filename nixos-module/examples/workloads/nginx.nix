# A web server with nginx. See docs/guides/nginx.md.
{ config, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "nginx";
  services.hotspare.groups.default = {
    services = [ "nginx.service" ];
    probes = [ { http = "http://127.0.0.1:8081/"; } ];
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 80 ];
  services.nginx.enable = isCandidate;
  services.nginx.appendHttpConfig = "server { listen 127.0.0.1:8081; access_log off; return 204; }";
}
