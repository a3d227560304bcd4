# A DNS server with BIND. See docs/guides/dns.md.
{ config, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "dns";
  services.hotspare.groups.default = {
    services = [ "bind.service" ];
    probes = [ { tcp = "127.0.0.1:53"; } ];
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 53 ];
  networking.firewall.allowedUDPPorts = [ 53 ];
  services.bind.enable = isCandidate;
}
