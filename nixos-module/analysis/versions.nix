# Finds the version of each service that can migrate a group's data.
{
  config,
  exceptions,
  inventory,
  lib,
  membership,
}:
let
  inherit (import ../util.nix lib)
    concatAttrs
    isWithinAny
    matches
    namesWhere
    overlap
    ;
  inherit (config.virtualisation.oci-containers) backend containers;
  inherit (lib) concatMap filter;

  # The functions below return a list of versions, the best first. An option without a value throws.
  attempt =
    versions:
    let
      result = builtins.tryEval (builtins.deepSeq versions versions);
    in
    lib.optionals result.success (filter (it: lib.isString it && it != "") result.value);
  capture = pattern: text: filter lib.isString (lib.toList (builtins.match pattern text));

  ofPackage =
    module:
    lib.optional (inventory.isVisible (module.tree.package or null)) (
      module.tree.package.value.version or null
    );

  # Their versions say nothing about the data of the program that they run.
  isInterpreter = matches "bash.*|coreutils.*|dotnet.*|nodejs.*|.*(jdk|jre).*|perl|php.*|python3?|ruby|systemd.*|util-linux.*";
  ofCommand =
    unit:
    let
      isScript = lib.any (it: it.script or "" != "") (inventory.mergedOf unit);
      names = concatMap (capture "[-@+!:]*${builtins.storeDir}/[0-9a-z]{32}-([^/]+)/.*") (
        inventory.setting "ExecStart" unit
      );
      programs = filter (it: !isInterpreter it.name) (map builtins.parseDrvName names);
    in
    lib.optionals (!isScript) (concatMap (it: capture "([0-9].*)" it.version) programs);

  ofImage =
    unit:
    concatAttrs (
      name: container:
      lib.optionals ("${container.serviceName or "${backend}-${name}"}.service" == unit) (
        capture "[^@]*:v?([0-9][^:/@]*)(@.*)?" (toString container.image)
      )
    ) containers;

  versionsOf =
    name: units:
    let
      modules = filter (it: it.name == name) (
        concatMap inventory.modulesIn (concatMap inventory.filesOf units)
      );
      ofUnit = unit: attempt (if exceptions.isContainer unit then ofImage unit else ofCommand unit);
    in
    attempt (concatMap ofPackage modules)
    ++ concatMap ofUnit (filter (unit: inventory.stemOf unit == name) units ++ units);
in
# `claims` lists the services of each module with their state directories.
group:
{ claims, directories }:
let
  isStateful = claim: lib.any (isWithinAny directories) claim.paths;
  stateful = concatMap (claim: lib.optionals (isStateful claim) claim.services) claims;
  listed = group.services ++ lib.optional (group.replica != null) group.replica.service;
  unitsByName = builtins.groupBy inventory.nameFor (
    lib.unique (filter inventory.isService (stateful ++ listed))
  );
  derived = lib.mapAttrs (name: units: lib.head (versionsOf name units ++ [ null ])) unitsByName;

  # An entry of `dataVersions` may name a unit or an instance instead of the module.
  namesOf =
    entry:
    let
      named = filter (name: unitsByName ? ${name}) [
        entry
        "${entry}.service"
      ];
      owning = namesWhere (overlap (membership.ownUnits entry)) unitsByName;
    in
    lib.take 1 (named ++ owning ++ [ entry ]);
  overrides = lib.listToAttrs (
    concatAttrs (
      entry: version: map (name: lib.nameValuePair name version) (namesOf entry)
    ) group.dataVersions
  );
in
lib.filterAttrs (_: version: version != null) (derived // overrides)
