# Keeps a node from using a resolver that runs only on the primary.
{
  config,
  lib,
  options,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (import ./util.nix lib) concatAttrs matches;
  inherit (import ./topology.nix { inherit config lib; }) concatLocalGroups;
  inherit (config) networking;

  names =
    concatLocalGroups (_: group: group.services) ++ concatAttrs (_: group: group.modules) cfg.groups;
  isGrouped =
    pattern: cfg.enable && lib.any (matches "(services[.])?(${pattern})([.]service|[.]target)?") names;
  hasResolver = isGrouped "unbound|dnsmasq|bind|kresd|knot-resolver|pdns-recursor";
  isLoopback = matches "127[.].*|::1";
  usesDhcp =
    networking.useDHCP or true
    || networking.networkmanager.enable
    || config.systemd.network.enable
    || lib.any (interface: interface.useDHCP == true) (lib.attrValues networking.interfaces);
in
{
  # These two modules also change other settings for local queries.
  services =
    lib.genAttrs
      (lib.filter (name: options.services ? ${name}) [
        "dnsmasq"
        "unbound"
      ])
      (name: {
        resolveLocalQueries = lib.mkIf (isGrouped name) (lib.mkOverride 1400 false);
      });
  # The resolvers' modules enable this with mkDefault.
  networking.resolvconf.useLocalResolver = lib.mkIf hasResolver (lib.mkOverride 900 false);

  warnings =
    lib.optional
      (
        (
          hasResolver
          || isGrouped "adguardhome|blocky|coredns|dnscrypt-proxy2?|pihole-ftl|technitium-dns-server"
        )
        && (
          hasResolver && networking.resolvconf.useLocalResolver
          || (if networking.nameservers == [ ] then !usesDhcp else lib.all isLoopback networking.nameservers)
        )
      )
      ''
        services.hotspare.groups runs this node's DNS resolver only on the primary, so a standby cannot resolve names.
        Set networking.nameservers to the group's address and another server, and leave networking.resolvconf.useLocalResolver off.
        With BIND, also set services.bind.forwarders, which defaults to that list.'';
}
