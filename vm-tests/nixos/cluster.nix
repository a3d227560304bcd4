# The default test cluster: two candidates, a witness and a client. It mirrors vm-tests/driver/cluster.py.
{ lib, ... }:
let
  # These keys are public test data.
  keys = {
    alpha = {
      public = "2+ge4YzciAiuo+Vh/Nze2ANzfTRAxoJ3wq++PAaHsBw=";
      private = "W04zcZ464WkOoDUTJOV0DDzFqPDPnCvn4ckQU33+9IA=";
    };
    beta = {
      public = "Rg3teL882b5oV17PGj3SwfbyiYyrtwyaSYePNxf4gkc=";
      private = "YC1+BG46f3toipkSkHpOxtmdY7vpR8BTUDrrrx3lMqE=";
    };
    witness = {
      public = "nYNSSP0XhVeBDMsOtq8H/jtzunGUihblute4FVPlBBw=";
      private = "znqv+i99SAeLIrZceJY76pHB3LPTAYd6Dag1JnwEIdc=";
    };
  };
  # The driver numbers machines alphabetically.
  numbers = {
    alpha = 1;
    beta = 2;
    client = 3;
    witness = 4;
  };
  addressIn = network: name: "${network}.${toString numbers.${name}}";

  # Four virtual machines share the builder's processors, so they stall and boot at different speeds.
  timing = {
    outageBudget = lib.mkDefault "6s";
    bootGrace = lib.mkDefault "60s";
  };

  common =
    { config, pkgs, ... }:
    let
      host = config.networking.hostName;
    in
    {
      virtualisation.vlans = [
        1
        2
      ];
      networking = {
        firewall.enable = false;
        # The driver writes these to /etc/hosts.
        primaryIPAddress = lib.mkForce (addressIn "192.0.2" host);
        primaryIPv6Address = lib.mkForce "2001:db8:1::${toString numbers.${host}}";
        interfaces = {
          eth1.ipv4.addresses = lib.mkForce [
            {
              address = addressIn "192.0.2" host;
              prefixLength = 24;
            }
          ];
          eth1.ipv6.addresses = lib.mkForce [
            {
              address = "2001:db8:1::${toString numbers.${host}}";
              prefixLength = 64;
            }
          ];
          eth2.ipv4.addresses = lib.mkForce [
            {
              address = addressIn "198.51.100" host;
              prefixLength = 24;
            }
          ];
        };
        hosts = lib.mapAttrs' (name: _: lib.nameValuePair (addressIn "192.0.2" name) [ name ]) numbers // {
          "192.0.2.100" = [ "vip" ];
          "2001:db8:1::100" = [ "vip6" ];
        };
      };
      # Scenarios look for unit names in systemd's messages, which by default have only descriptions.
      environment.etc."systemd/system.conf.d/names.conf".text = "[Manager]\nStatusUnitFormat=combined\n";
      environment.systemPackages = [
        config.services.hotspare.package.lab
        pkgs.curl
        pkgs.jq
        pkgs.nftables
        pkgs.strace
        pkgs.tcpdump
      ]
      ++ lib.optional (host == "client") config.services.hotspare.package;
    };

  node =
    { config, ... }:
    let
      host = config.networking.hostName;
    in
    {
      imports = [ common ];
      # In a real configuration the key is a path outside the store.
      environment.etc."hotspare/node.key" = {
        text = "${keys.${host}.private}\n";
        mode = "0600";
      };
      services.hotspare = {
        enable = true;
        cluster = "lab";
        nodes = lib.mapAttrs (name: key: {
          key = key.public;
          links = [
            (addressIn "192.0.2" name)
            (addressIn "198.51.100" name)
          ];
        }) keys;
        groups.default = timing // {
          candidates = [
            "alpha"
            "beta"
          ];
          services = [ "nginx.service" ];
          addresses = [
            {
              address = "192.0.2.100/24";
              interface = "eth1";
            }
            {
              address = "2001:db8:1::100/64";
              interface = "eth1";
            }
          ];
        };
        groups.jobs = {
          inherit (timing) outageBudget;
          candidates = [
            "alpha"
            "beta"
          ];
        };
      };
    };

  candidate = {
    imports = [ node ];
    # Scenarios attach privileged hooks to nginx, restart it often, and expect a crash to be final.
    systemd.services.nginx = {
      path = [ "/run/current-system/sw" ];
      preStart = lib.mkForce "";
      unitConfig.StartLimitIntervalSec = lib.mkForce 10;
      serviceConfig.PermissionsStartOnly = true;
      serviceConfig.TimeoutStopSec = 5;
      serviceConfig.Restart = lib.mkForce "no";
    };
    services.nginx = {
      enable = true;
      virtualHosts.default = {
        default = true;
        locations."= /who".extraConfig = ''default_type text/plain; return 200 "$hostname\n";'';
      };
    };
  };
in
{
  nodes = {
    alpha = candidate;
    beta = candidate;
    witness = node;
    client = common;
  };
}
