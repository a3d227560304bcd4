# A WireGuard endpoint. See docs/guides/wireguard.md.
{ config, lib, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "wireguard";
  services.hotspare.groups.default = {
    services = [ "wg-quick-wg0.service" ];
    probes = [
      {
        exec = [
          "/bin/sh"
          "-c"
          "PATH=/run/current-system/sw/bin; ss -Hlun sport 51820 | grep -q ."
        ];
      }
    ];
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedUDPPorts = [ 51820 ];
  networking.wg-quick.interfaces = lib.mkIf isCandidate {
    wg0 = {
      privateKeyFile = "/etc/wireguard/wg0.key"; # the same key on both nodes
      address = [ "10.8.0.1/24" ];
      listenPort = 51820;
      peers = [
        {
          publicKey = "0Xa5vQ1nJ7cE3kYb8sTz2LwGm6RfHd9uPiN4oVqKAXg=";
          allowedIPs = [ "10.8.0.2/32" ];
        }
      ];
    };
  };
  # A client would follow a packet from the node's own address, and stay with that node.
  networking.nftables = {
    enable = true;
    tables.wireguard = {
      family = "ip";
      content = ''
        chain output {
          type filter hook output priority filter
          udp sport 51820 ip saddr != 192.0.2.100 drop
        }
      '';
    };
  };
}
