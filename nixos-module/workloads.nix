# Adapts the units of other NixOS modules to running in a group.
{
  config,
  hotspareAnalysis,
  lib,
  pkgs,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (import ./util.nix lib) concatAttrs extendEach;
  inherit (import ./topology.nix { inherit config lib; })
    concatLocalGroups
    gateFile
    listedUnits
    localGroups
    roleUnit
    ;
  inherit (hotspareAnalysis) groups inventory;

  # Units of the primary stay enabled, because a switch relies on that to start them again.
  standbyUnits = concatLocalGroups (_: group: group.standbyServices);
  listed =
    suffix:
    lib.genAttrs
      (map (lib.removeSuffix suffix) (
        lib.filter (unit: lib.hasSuffix suffix unit && !lib.hasInfix "@" unit) listedUnits
      ))
      (name: {
        wantedBy = lib.mkIf (lib.elem (name + suffix) standbyUnits) (lib.mkForce [ ]);
      });

  # A switch starts every active target except the role's. This one covers the listed units that are not enabled.
  resumeTarget =
    name: group:
    lib.optional (group.services != [ ]) (
      lib.nameValuePair "nixos-resume-${name}" {
        description = "Units of group ${name} that a switch starts again";
        wantedBy = [ (roleUnit name "cluster-primary" "target") ];
        wants = group.services;
        unitConfig = {
          DefaultDependencies = false;
          StopWhenUnneeded = true;
        };
      }
    );

  # Some modules, such as PostgreSQL's, have a target of the service's name. If it were already active on a standby,
  # the units that are ordered after it would not wait for the service.
  wrappersOf = lib.concatMap (
    unit:
    lib.filter (target: lib.elem unit (inventory.requires target)) [ "${inventory.stemOf unit}.target" ]
  );

  startsUngated =
    name: unit:
    !lib.elem unit listedUnits
    && inventory.related [ "wantedBy" ] unit != [ ]
    && !lib.elem unit groups.${name}.derived.started;

  dropInsOf =
    name: group:
    let
      inherit (groups.${name}) derived;
      services = lib.optionals (localGroups ? ${name}) group.services;
      each = units: text: map (unit: { ${unit} = "[Unit]\n${text unit}\n"; }) units;
    in
    # No unit starts without a gate: not on a witness, and not on a primary that still has its previous configuration.
    each (services ++ derived.started) (
      unit: "ConditionPathExists=/run/systemd/generator/${unit}.d/50-hotspare.conf"
    )
    ++ each (wrappersOf services) (_: "ConditionPathExists=${gateFile name}")
    ++ each derived.members.services (
      _:
      "After=${
        toString (
          concatLocalGroups (
            other: _: lib.optionals (other == name || other == group.follows) groups.${other}.setupUnits
          )
        )
      }"
    )
    ++ each (lib.filter inventory.isService services) (
      _: "After=${toString (groups.${toString group.follows}.setupUnits or [ ])}"
    )
    # hotspare-generator cannot know the instances that are started on demand.
    ++ each (lib.filter inventory.isService derived.members.templates) (_: ''
      ConditionPathExists=${gateFile name}
      PartOf=${roleUnit name "cluster-primary" "target"}
      [Service]
      Slice=cluster-${name}.slice'');
  dropIns = builtins.zipAttrsWith (_: lib.concatStrings) (concatAttrs dropInsOf cfg.groups);
in
{
  options.systemd.targets = extendEach (
    { name, config, ... }: {
      wantedBy = lib.mkIf (
        cfg.enable
        && lib.elem "${name}.service" standbyUnits
        && lib.elem "${name}.service" (config.requires ++ config.bindsTo)
      ) (lib.mkForce [ ]);
    }
  );

  config = lib.mkIf cfg.enable {
    assertions = concatAttrs (
      name: group:
      map (unit: {
        assertion = lib.elem unit cfg.unrelatedUnits;
        message = ''
          hotspare: ${unit} belongs to group ${name}, of which this node is no candidate, so it would run here and on the primary at once.
          Enable it only on the candidates. If this is an unrelated instance, add: services.hotspare.unrelatedUnits = [ "${unit}" ];'';
      }) (lib.filter (startsUngated name) group.services)
    ) cfg.groups;

    systemd.services = listed ".service";
    systemd.targets = listed ".target" // lib.listToAttrs (concatLocalGroups resumeTarget);
    systemd.sockets = listed ".socket";
    systemd.timers = listed ".timer";
    systemd.paths = listed ".path";

    # A switch does not compare generated drop-ins, so a unit keeps running when it joins a group.
    systemd.generators.hotspare-nixos-generator = lib.mkIf (dropIns != { }) (
      pkgs.writeShellScript "hotspare-nixos-generator" ''
        cd "$1" || exit
        ${pkgs.coreutils}/bin/mkdir -p -- ${
          lib.escapeShellArgs (map (unit: "${unit}.d") (lib.attrNames dropIns))
        }
        ${lib.concatStrings (
          lib.mapAttrsToList (
            unit: text:
            "printf %s ${lib.escapeShellArg text} > ${lib.escapeShellArg "${unit}.d/55-hotspare-nixos.conf"}\n"
          ) dropIns
        )}
      ''
    );
  };
}
