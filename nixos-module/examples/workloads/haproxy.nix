# An HAProxy pair, in which only the address moves. See docs/guides/haproxy.md.
{ config, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "haproxy";
  services.hotspare.groups.default = {
    checks = [
      {
        http = "http://127.0.0.1/haproxy-alive";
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

  networking.firewall.allowedTCPPorts = [ 80 ];
  services.haproxy = {
    enable = isCandidate;
    config = ''
      listen web
        mode http
        bind :80
        timeout connect 5s
        timeout client 50s
        timeout server 50s
        monitor-uri /haproxy-alive
        monitor fail if { nbsrv(web) eq 0 }
        server web1 192.0.2.11:80 check inter 500ms
        server web2 192.0.2.12:80 check inter 500ms
    '';
  };
}
