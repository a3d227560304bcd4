# Makes a shutdown stop the host's VPNs only after the daemons, and thus after the groups, because a link may use them.
#
# systemd would apply the same order at boot, where a VPN can wait forever for a name server. The order therefore passes
# through a target that is in no boot transaction, and that starts without waiting.
{
  config,
  hotspareAnalysis,
  lib,
  options,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (import ./util.nix lib) closure invert overlap;
  inherit (import ./topology.nix { inherit config lib; }) concatLocalGroups listedUnits;
  inherit (hotspareAnalysis)
    exceptions
    groups
    inventory
    replicaUnitsOf
    ;

  # The names of the units must not depend on the inventory.
  hasVpn = lib.any (
    it: inventory.isModuleFile exceptions.vpnModules (toString it.file) && it.value != { }
  ) options.systemd.services.definitionsWithLocations;

  orderedBefore = invert (lib.genAttrs inventory.concrete (inventory.related [ "before" ]));
  predecessors = unit: closure (it: inventory.related [ "after" ] it ++ orderedBefore it) [ unit ];
  # A VPN that starts after one of these has to stop before the daemons.
  followers = [
    "multi-user.target"
    "hotspare-arbiter.service"
    "hotspare-leased.service"
  ]
  ++ listedUnits
  ++ concatLocalGroups (name: group: groups.${name}.expected.units ++ replicaUnitsOf group);
  vpnUnits = lib.filter (
    unit:
    inventory.isService unit
    && inventory.isDefinedIn exceptions.vpnModules unit
    && !overlap followers (predecessors unit)
    && !lib.any (lib.hasPrefix "cluster-") (predecessors unit)
  ) inventory.concrete;
in
{
  config = lib.mkIf (cfg.enable || cfg.arbiter.enable) {
    systemd.targets.hotspare-vpn = lib.mkIf hasVpn {
      description = "VPNs of this hotspare node";
      after = vpnUnits;
      before = [
        "hotspare-arbiter.service"
        "hotspare-leased.service"
      ];
      unitConfig.IgnoreOnIsolate = true;
    };
    systemd.services.hotspare-vpn = lib.mkIf hasVpn {
      description = "Keep the VPNs up until hotspare has stopped";
      wantedBy = [ "multi-user.target" ];
      serviceConfig = {
        Type = "oneshot";
        RemainAfterExit = true;
        ExecStart = "systemctl start --job-mode=ignore-dependencies hotspare-vpn.target";
      };
    };
  };
}
