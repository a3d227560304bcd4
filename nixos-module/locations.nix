# Refuses a configuration that would start a service without the data that an earlier one kept on a volume.
{
  config,
  hotspareAnalysis,
  lib,
  options,
  pkgs,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (import ./util.nix lib)
    concatAttrs
    namesWhere
    normalize
    sortedSet
    ;
  topology = import ./topology.nix { inherit config lib; };
  inherit (hotspareAnalysis) groups inventory;

  # The services that use each state directory of a group. If that is unknown, all of them count.
  usersByDirectory =
    name: group:
    lib.optional (group.modules ++ group.services != [ ]) (
      lib.mapAttrs (
        _: known:
        lib.optionals (hasStorage group) (
          if known == [ ] then groups.${name}.expected.members.services else known
        )
      ) groups.${name}.users
    );
  directories = builtins.zipAttrsWith (_: users: sortedSet (lib.concatLists users)) (
    topology.concatLocalGroups usersByDirectory
  );

  hasStorage = group: topology.mountPointsOf group != [ ];
  namesIn = group: map (lib.removeSuffix ".service") (group.modules ++ group.services);
  # A service without state, such as a proxy, can leave a group with storage.
  statefulNamesIn =
    name: group:
    lib.optionals (
      namesIn group != [ ] && (hasStorage group || groups.${name}.expected.directories != [ ])
    ) (namesIn group);
  # A node does not start the units of a group of which it is no candidate.
  enabled =
    lib.subtractLists (concatAttrs (name: group: groups.${name}.expected.units ++ group.services) (
      removeAttrs cfg.groups (lib.attrNames topology.localGroups)
    )) (inventory.concrete ++ inventory.startedAtBoot)
    ++ topology.concatLocalGroups (name: group: groups.${name}.derived.units ++ group.services);

  # crates/nixos-state/src/locations.rs describes the fields.
  plan = pkgs.writeText "hotspare-locations.json" (
    builtins.toJSON {
      inherit directories;
      inherit (topology) host;
      configuration = "${config.environment.etc."hotspare/cluster.kdl".source}";
      enabled = sortedSet (lib.filter inventory.isService enabled);
      localNames = topology.concatLocalGroups statefulNamesIn;
      listed = lib.concatMap (name: map (it: "${name}:${it}") (namesIn cfg.groups.${name})) (
        namesWhere hasStorage cfg.groups
      );
      groups = lib.mapAttrs (name: group: {
        units = groups.${name}.derived.units ++ group.services;
        trees =
          lib.concatMap lib.attrNames (usersByDirectory name group)
          ++ map normalize (topology.mountPointsOf group);
      }) topology.checkedGroups;
    }
  );
  command = action: "${lib.getExe' cfg.package "hotspare"} state ${action}-locations ${plan}";

  # A boot into another generation does not run the pre-switch checks.
  verifyAtStart =
    name: _:
    lib.nameValuePair "hotspare-admit-${name}" {
      serviceConfig.ExecStartPre = "${command "verify"} ${name}";
    };
in
{
  config = lib.mkIf (cfg.enable && topology.usesOptions) (
    lib.mkMerge [
      {
        systemd.services = lib.mapAttrs' verifyAtStart topology.checkedGroups // {
          hotspare-record-locations = {
            description = "Record which volume stores each state directory";
            wantedBy = [ "multi-user.target" ];
            serviceConfig = {
              Type = "oneshot";
              RemainAfterExit = true;
              ExecStart = command "record";
            };
          };
        };
      }
      (lib.optionalAttrs (options.system ? preSwitchChecks) {
        system.preSwitchChecks.hotspare-locations = command "check";
      })
    ]
  );
}
