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
    intersect
    isWithin
    namesWhere
    normalize
    sortedSet
    ;
  topology = import ./topology.nix { inherit config lib; };
  inherit (hotspareAnalysis)
    groups
    inventory
    membership
    state
    ;
  inherit (lib) escapeShellArg escapeShellArgs;

  # The services that use each state directory of a group. If that is unknown, all of them count.
  usersByDirectory =
    name: group:
    let
      inherit (groups.${name}.expected) directories members;
      ofModule = _: services: {
        inherit services;
        paths =
          (state.find {
            members = membership.find {
              names = services;
              outside = lib.subtractLists services (members.units ++ inventory.concrete);
            };
            added = [ ];
            excluded = [ ];
          }).directories;
      };
      ofEntry = entry: paths: {
        services = intersect members.services (membership.ownUnits entry);
        paths = map normalize paths;
      };
      claims =
        lib.mapAttrsToList ofModule (builtins.groupBy inventory.nameFor members.services)
        ++ lib.mapAttrsToList ofEntry group.state;
      usersOf =
        directory:
        let
          known = lib.concatMap (
            claim: lib.optionals (lib.any (isWithin directory) claim.paths) claim.services
          ) claims;
        in
        if known == [ ] then members.services else known;
    in
    lib.optional (group.modules ++ group.services != [ ]) (
      lib.genAttrs directories (directory: lib.optionals (hasStorage group) (usersOf directory))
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

  withoutImport = topology.concatLocalGroups (
    name: group: lib.optionals (group.importFrom == null) (lib.attrNames groups.${name}.binds)
  );

  program = pkgs.writeShellScript "hotspare-locations" ''
    PATH=${lib.makeBinPath [ pkgs.coreutils ]}
    host=${escapeShellArg topology.host}
    records=/var/lib/hotspare-gate/locations
    active=/etc/hotspare/cluster.kdl
    configuration=${config.environment.etc."hotspare/cluster.kdl".source}
    declare -A directories=(${
      toString (
        lib.mapAttrsToList (
          path: units: "[${escapeShellArg path}]=${escapeShellArg (toString units)}"
        ) directories
      )
    })
    enabled=(${escapeShellArgs (sortedSet (lib.filter inventory.isService enabled))})
    generated=/run/systemd/generator
    without_import=(${escapeShellArgs withoutImport})
    local_names=(${escapeShellArgs (topology.concatLocalGroups statefulNamesIn)})
    listed=(${
      escapeShellArgs (
        lib.concatMap (name: map (it: "${name}:${it}") (namesIn cfg.groups.${name})) (
          namesWhere hasStorage cfg.groups
        )
      )
    })
    ${builtins.readFile ./locations.sh}
  '';

  # A boot into another generation does not run the pre-switch checks.
  verifyAtStart =
    name: group:
    let
      units = groups.${name}.derived.units ++ group.services;
      trees = lib.concatMap lib.attrNames (usersByDirectory name group) ++ topology.mountPointsOf group;
      script = pkgs.writeShellScript "hotspare-verify-${name}" ''
        units=${escapeShellArg (toString units)} exec ${program} verify ${escapeShellArgs trees}
      '';
    in
    map (
      unit: lib.nameValuePair "hotspare-${unit}-${name}" { serviceConfig.ExecStartPre = "${script}"; }
    ) ([ "admit" ] ++ lib.optional (groups.${name}.root != null) "state");
in
{
  config = lib.mkIf (cfg.enable && topology.usesOptions) (
    lib.mkMerge [
      {
        systemd.services = lib.listToAttrs (concatAttrs verifyAtStart topology.checkedGroups) // {
          hotspare-record-locations = {
            description = "Record which volume stores each state directory";
            wantedBy = [ "multi-user.target" ];
            serviceConfig = {
              Type = "oneshot";
              RemainAfterExit = true;
              ExecStart = "${program} record";
            };
          };
        };
      }
      (lib.optionalAttrs (options.system ? preSwitchChecks) {
        system.preSwitchChecks.hotspare-locations = "${program} check";
      })
    ]
  );
}
