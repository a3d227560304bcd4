# Reports every service and job of the host whose place has not been decided.
#
# The configuration does not show everything that a service uses, so this does not look for a relation to a group. A
# unit is reported unless it is in a group, excluded, or part of the base system.
{
  config,
  hotspareAnalysis,
  lib,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (import ./util.nix lib)
    closure
    commas
    concatAttrs
    namesWhere
    nixList
    overlap
    sortedSet
    ;
  inherit (hotspareAnalysis)
    exceptions
    groups
    inventory
    membership
    replicaUnitsOf
    ;
  inherit (lib) filter optional subtractLists;
  topology = import ./topology.nix { inherit config lib; };

  optionOf = name: "services.hotspare.groups.${name}";
  nameFor = unit: if exceptions.isAcme unit then "security.acme" else inventory.nameFor unit;
  # A name selects every unit of its file. This returns the other modules in that file that `names` do not include.
  siblingsOf =
    names: name:
    let
      inherit (membership.resolve name) files;
      sharesFile = module: overlap files (membership.resolve module).files;
      isNamed = module: lib.any (it: lib.hasPrefix "${shorten it}." "${shorten module}.") names;
      shorten = lib.removePrefix "services.";
    in
    filter (module: !isNamed module) (
      sortedSet (
        map (it: it.name) (lib.concatMap inventory.modulesIn files)
        ++ filter sharesFile (topology.concatLocalGroups (_: group: group.modules))
      )
    );
  siblingWarnings =
    name: group:
    lib.concatMap (
      entry:
      let
        siblings = siblingsOf group.exclude entry;
      in
      optional (siblings != [ ]) ''
        ${optionOf name}.exclude: ${entry} also excludes ${commas siblings}, because one file defines their units.
        Replace it with the units that each node should run for itself, out of: ${nixList (sortedSet (membership.ownUnits entry))}''
    ) (filter (entry: !lib.hasPrefix "/" entry) group.exclude);

  # The name of a module would also exclude its siblings, and those of its units that must stay in the group.
  exclusions =
    kept: units:
    nixList (
      sortedSet (
        map (
          unit:
          let
            name = nameFor unit;
          in
          if overlap kept (membership.ownUnits name) || siblingsOf [ name ] name != [ ] then unit else name
        ) units
      )
    );

  checkedGroups =
    lib.attrNames topology.moduleGroups ++ namesWhere topology.hasData topology.localGroups;
  unitsOf = name: group: groups.${name}.expected.units ++ group.services ++ replicaUnitsOf group;
  grouped = topology.concatLocalGroups unitsOf ++ concatAttrs (_: it: it.derived.units) groups;
  placed =
    grouped
    ++ cfg.notify.services
    ++ topology.concatLocalGroups (
      name: group:
      group.standbyServices
      ++ group.exclude
      ++ groups.${name}.expected.excluded
      ++ groups.${name}.expected.hostJobs
    );
  unplaced = filter (unit: !exceptions.isHostLocal unit) (subtractLists placed inventory.workloads);

  unplacedWarning =
    let
      name = lib.head (filter (it: cfg.groups.${it}.replica == null) checkedGroups ++ checkedGroups);
      option = optionOf name;
      replicaNote =
        lib.optionalString (cfg.groups.${name}.replica != null)
          "\nIf they store files, add them to a second group with a volume and `follows = \"${name}\"` instead.";
      movable = filter (unit: !exceptions.servesHost unit) unplaced;
      defined = filter inventory.exists movable;
      opaque = subtractLists defined movable;
      additions =
        optional (defined != [ ]) "${option}.modules = ${nixList (sortedSet (map nameFor defined))};"
        ++ optional (opaque != [ ]) "${option}.services = ${nixList opaque};";
      proposal = lib.optionalString (
        movable != [ ]
      ) "\nTo make them fail over, add: ${toString additions}${replicaNote}";
    in
    optional (checkedGroups != [ ] && unplaced != [ ]) ''
      services.hotspare: these units are in no group: ${commas unplaced}.
      Each node runs them with its own data and certificates, and a standby has neither the data nor the address of a group.${proposal}
      To keep them on every node, add: ${option}.exclude = ${exclusions grouped unplaced};'';

  leadersOf = name: closure (it: filter lib.isString [ (cfg.groups.${it}.follows or null) ]) [ name ];
  avoids = group: other: group.apart != null && (group.apart == [ ] || lib.elem other group.apart);
  colocationWarning =
    name: group: otherName: other:
    let
      inherit (groups.${name}) expected;
      units = subtractLists (expected.excluded ++ expected.units) (
        filter (unit: lib.elem unit inventory.workloads) (sortedSet (unitsOf otherName other))
      );
      isNeeded = overlap (closure (
        unit:
        lib.optionals (inventory.isTarget unit && !exceptions.isInfrastructure unit) (
          inventory.pullsIn unit
        )
      ) expected.members.needs) units;
      mayBeNeeded = lib.elem name checkedGroups && !isApart;
      isApart = avoids group otherName || avoids other name;
    in
    optional
      (!overlap (leadersOf name) (leadersOf otherName) && units != [ ] && (isNeeded || mayBeNeeded))
      ''
        ${optionOf name} ${
          if isNeeded then "needs" else "may need"
        } a service of the group ${otherName}, which can run on another node.
        To keep the groups together, add: ${optionOf name}.follows = "${otherName}";
        If it uses none of these on its own node, add: ${optionOf name}.exclude = ${exclusions expected.units units};'';
in
{
  warnings = lib.mkIf cfg.enable (
    unplacedWarning
    ++ topology.concatLocalGroups siblingWarnings
    ++ concatAttrs (name: group: topology.concatLocalGroups (colocationWarning name group)) (
      lib.filterAttrs (_: group: group.modules ++ group.services != [ ]) topology.localGroups
    )
  );
}
