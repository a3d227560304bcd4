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
  # The name of a module would also exclude those of its units that must stay in the group.
  exclusions =
    kept: units:
    nixList (
      sortedSet (
        map (unit: if overlap kept (membership.ownUnits (nameFor unit)) then unit else nameFor unit) units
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
      name: group: group.standbyServices ++ group.exclude ++ groups.${name}.expected.excluded
    );
  unplaced = filter (unit: !exceptions.isHostLocal unit) (subtractLists placed inventory.workloads);

  unplacedWarning =
    let
      name = lib.head (filter (it: cfg.groups.${it}.replica == null) checkedGroups ++ checkedGroups);
      option = optionOf name;
      replicaNote =
        lib.optionalString (cfg.groups.${name}.replica != null)
          "\nIf they store files, add them to a second group with a volume and `follows = \"${name}\"` instead.";
      defined = filter inventory.exists unplaced;
      opaque = subtractLists defined unplaced;
      additions =
        optional (defined != [ ]) "${option}.modules = ${nixList (sortedSet (map nameFor defined))};"
        ++ optional (opaque != [ ]) "${option}.services = ${nixList opaque};";
    in
    optional (checkedGroups != [ ] && unplaced != [ ]) ''
      services.hotspare: these units are in no group: ${commas unplaced}.
      Each node runs them with its own data and certificates, and a standby has neither the data nor the address of a group.
      To make them fail over, add: ${toString additions}${replicaNote}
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
    ++ concatAttrs (name: group: topology.concatLocalGroups (colocationWarning name group)) (
      lib.filterAttrs (_: group: group.modules ++ group.services != [ ]) topology.localGroups
    )
  );
}
