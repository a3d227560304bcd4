# nginx behind an address that a provider moves. See docs/guides/provider-address.md.
{ config, pkgs, ... }:
let
  attach = pkgs.writeShellScript "attach-address" ''
    url=http://api.provider.example/addresses/$HOTSPARE_ADDRESS
    api() { ${pkgs.curl}/bin/curl -fsS -m 5 -H @/var/lib/secrets/provider-token "$@"; }
    server=$(api "$url") || exit
    [ "$server" = "$HOTSPARE_NODE" ] || api -X PUT "$url?server=$HOTSPARE_NODE"
  '';
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "nginx";
  services.hotspare.groups.default = {
    services = [ "nginx.service" ];
    addresses = [
      {
        address = "203.0.113.7/32";
        interface = "eth1";
        attach.command = [ "${attach}" ];
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 80 ];
  services.nginx.enable = config.services.hotspare.isCandidate;
}
