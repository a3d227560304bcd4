# The cluster of the scenario nixos-whole-hosts. Each node has another network manager.
{ keys, generation }:
{
  config,
  lib,
  pkgs,
  ...
}:
let
  inherit (config.networking) hostName;
  numbers = {
    alpha = "1";
    beta = "2";
    witness = "4";
  };
  on = number: {
    eth1 = "192.0.2.${number}";
    eth2 = "198.51.100.${number}";
  };
  own = on numbers.${hostName};
  static = address: {
    ipv4.addresses = [
      {
        inherit address;
        prefixLength = 24;
      }
    ];
    ipv4.routes = [
      {
        address = "10.${toString generation}.${lib.head (lib.splitString "." address)}.0";
        prefixLength = 24;
      }
    ];
  };

  # The generation changes the settings of each manager, so that a switch restarts or reloads it.
  networking = {
    alpha = {
      interfaces.eth1 = static own.eth1;
      dhcpcd.extraConfig = "timeout ${toString (30 + generation)}";
    };
    beta.networkmanager = {
      enable = true;
      settings.main.no-auto-default = "*";
      settings.main.autoconnect-retries-default = 4 + generation;
      ensureProfiles.profiles = lib.mapAttrs (interface: address: {
        connection = {
          id = interface;
          type = "ethernet";
          interface-name = interface;
        };
        ipv4.method = "manual";
        ipv4.address1 = "${address}/24";
        ipv6.method = "link-local";
      }) own;
    };
    witness = {
      useNetworkd = true;
      useDHCP = false;
      nftables.enable = true;
      interfaces = lib.mapAttrs (_: static) own;
    };
  };

  services = {
    caddy.globalConfig = "grace_period ${toString generation}s";
    forgejo = { };
    grafana.settings.security.secret_key = "$__file{/run/secrets/grafana}";
    home-assistant.config.homeassistant.name = "Home";
    home-assistant.extraComponents = [ ];
    immich.environment.GENERATION = toString generation;
    jellyfin = { };
    postgresql.settings.max_connections = 100 + generation;
    prometheus = { };
    traefik = { };
    uptime-kuma = { };
    vaultwarden.config.GENERATION = generation;
  };
  address = address: [
    {
      inherit address;
      interface = "eth1";
    }
  ];
in
{
  imports = [
    { networking = lib.mkMerge (lib.mapAttrsToList (name: lib.mkIf (name == hostName)) networking); }
    {
      services = lib.mapAttrs (
        _: settings:
        lib.mkIf config.services.hotspare.groups.default.isCandidate (settings // { enable = true; })
      ) services;
    }
  ];
  networking.firewall.allowedTCPPorts = [ (8000 + generation) ];

  # Its stop outlasts the lease at a shutdown, and then records the node's addresses.
  systemd.services.slow = {
    wantedBy = [ "multi-user.target" ];
    path = [ pkgs.iproute2 ];
    script = "exec sleep infinity";
    preStop = ''
      if [ "$(systemctl is-system-running)" = stopping ]; then
        sleep 10
        ip -brief -4 address > /var/log/addresses-at-stop
      fi
    '';
  };

  services.hotspare = {
    enable = true;
    openFirewall = true;
    cluster = "demo";
    nodes = lib.mapAttrs (name: number: {
      key = keys.${name};
      links = lib.attrValues (on number);
    }) numbers;
    groups.default = {
      candidates = [
        "alpha"
        "beta"
      ];
      modules = lib.attrNames services;
      exclude = [ "slow.service" ];
      volumes.data.size = "160MiB";
      addresses = address "192.0.2.100/24";
      outageBudget = "6s";
    };
    groups.slow = {
      candidates = [
        "witness"
        "alpha"
        "beta"
      ];
      services = [ "slow.service" ];
      addresses = address "192.0.2.101/24";
      outageBudget = "6s";
    };
  };
}
