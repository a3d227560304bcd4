# A router pair with one address on the provider's network. See docs/guides/router.md.
{ config, lib, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "router";
  services.hotspare.groups.default.addresses = [
    {
      address = "192.0.2.100/24";
      interface = "eth1";
    }
    {
      address = "fe80::1/64";
      interface = "eth1";
    }
    {
      address = "203.0.113.2/29";
      interface = "eth2";
      routes = [
        {
          to = "default";
          via = "203.0.113.1";
        }
      ];
    }
    {
      address = "2001:db8:f::2/64";
      interface = "eth2";
      routes = [
        {
          to = "default";
          via = "fe80::1";
        }
      ];
    }
  ];

  boot.kernel.sysctl = lib.mkIf isCandidate {
    "net.ipv4.conf.all.forwarding" = true;
    "net.ipv6.conf.all.forwarding" = true;
  };
  networking.nat = lib.mkIf isCandidate {
    enable = true;
    internalInterfaces = [ "eth1" ];
    externalInterface = "eth2";
    externalIP = "203.0.113.2";
  };
}
