# The host's units, their dependencies, and the NixOS modules that define them.
#
# User IDs and container options are derived from this, so it must not evaluate any unit's commands.
{
  config,
  lib,
  modulesPath,
  options,
}:
let
  inherit (import ../util.nix lib)
    closure
    concatAttrs
    invert
    isTrue
    matches
    namesWhere
    select
    sortedSet
    unwrap
    words
    ;
  inherit (lib) concatMap filter;

  forAllKinds =
    f:
    lib.listToAttrs (
      concatMap (kind: lib.mapAttrsToList (name: lib.nameValuePair "${name}.${kind}") (f "${kind}s")) [
        "service"
        "socket"
        "timer"
        "path"
        "target"
      ]
    );
  isOwnFile = file: dirOf file == toString ../.;
  isOwnUnit =
    name:
    matches "hotspare.*|nixos-(modules|members|resume)-.*" name && !hasCommand "${stemOf name}.service";
  stemOf = name: lib.head (builtins.match "(.*)[.][a-z]+" name);
  sets = key: lib.any (value: value ? ${key});
  setsCommand = values: sets "script" values || sets "ExecStart" (select "serviceConfig" values);
  hasCommand = name: lib.any (it: setsCommand it.values) (rawUnits.${name} or [ ]);

  rawUnits = forAllKinds (kind: definitionsByName options.systemd.${kind});
  definitionsByName =
    option:
    builtins.zipAttrsWith (_: filter (it: it.values != [ ])) (
      map (
        it:
        lib.mapAttrs (_: value: {
          file = toString it.file;
          values = unwrap value;
        }) it.value
      ) (filter (it: !isOwnFile (toString it.file)) option.definitionsWithLocations)
    );
  units = lib.filterAttrs (
    name: unit: !isOwnUnit name && rawUnits.${name} or [ ] != [ ] && unit.enable
  ) (forAllKinds (kind: config.systemd.${kind}));

  # A file owns a unit if it provides the command or the description. Other files only amend it.
  owners = lib.mapAttrs (
    name: _:
    let
      filesWhere = test: map (it: it.file) (filter (it: test it.values) rawUnits.${name});
      full = filesWhere (
        values: lib.any builtins.isFunction values || sets "description" values || setsCommand values
      );
      enabling = filesWhere (sets "wantedBy");
    in
    if full != [ ] then
      full
    else if enabling != [ ] then
      enabling
    else
      filesWhere (_: true)
  ) units;

  isVisible = option: lib.isOption option && option.visible or true != false;
  enableOptions =
    depth: prefix:
    concatAttrs (
      name: tree:
      if lib.isOption tree then
        [ ]
      else if isVisible (tree.enable or null) then
        [
          {
            name = prefix + name;
            inherit tree;
          }
        ]
      else
        lib.optionals (depth > 1) (enableOptions (depth - 1) "${prefix}${name}." tree)
    );
  modulesByFile = builtins.groupBy (it: toString (lib.head it.tree.enable.declarations)) (
    enableOptions 2 "" options.services
  );
  looseOptionsByFile = builtins.groupBy (option: toString (lib.head option.declarations)) (
    concatAttrs (
      _: tree:
      if lib.isOption tree then
        filter isVisible [ tree ]
      else
        lib.optionals (!isVisible (tree.enable or null)) (filter isVisible (lib.attrValues tree))
    ) options.services
  );

  tmpfilesRule =
    file: rule:
    let
      fields = words rule ++ [
        "-"
        "-"
        "-"
      ];
    in
    lib.optional (lib.length fields >= 5 && !lib.hasPrefix "#" (lib.head fields)) {
      inherit file;
      type = lib.head fields;
      path = lib.elemAt fields 1;
      user = lib.elemAt fields 3;
      group = lib.elemAt fields 4;
      argument = if lib.length fields > 6 then lib.elemAt fields 6 else "-";
    };
in
rec {
  inherit
    definitionsByName
    hasCommand
    isVisible
    stemOf
    ;
  isTemplate = lib.hasInfix "@.";
  isService = lib.hasSuffix ".service";
  isTarget = lib.hasSuffix ".target";
  instanceOf = name: toString (builtins.match "[^@]*@(.*)[.][a-z]+" name);
  templateOf = name: lib.replaceStrings [ "@${instanceOf name}." ] [ "@." ] name;
  expand =
    name:
    lib.replaceStrings
      [ "%i" "%I" "%N" "%S" ]
      [ (instanceOf name) (instanceOf name) (stemOf name) "/var/lib" ];

  # An instance has the settings of its template and its own.
  sourcesOf =
    name:
    filter (it: units ? ${it}) (
      lib.unique [
        (templateOf name)
        name
      ]
    );
  exists = name: sourcesOf name != [ ];
  valuesOf = name: get: concatMap (it: map (expand name) (words (get units.${it}))) (sourcesOf name);
  setting = key: name: valuesOf name (unit: unit.serviceConfig.${key} or "");
  definitionsOf = name: concatMap (it: it.values) (concatMap (it: rawUnits.${it}) (sourcesOf name));
  mergedOf = name: map (it: units.${it}) (sourcesOf name);
  customDefinitionsOf = name: customValues (concatMap (it: rawUnits.${it}) (sourcesOf name));
  customValues = concatMap (it: lib.optionals (!isInNixpkgs it.file) it.values);
  # Unlike `setting`, this leaves the service's other settings unevaluated, unless a definition is a function.
  rawSetting =
    key: name:
    if lib.any builtins.isFunction (definitionsOf name) then
      setting key name
    else
      map (expand name) (words (select key (select "serviceConfig" (definitionsOf name))));

  related = keys: name: valuesOf name (unit: map (key: unit.${key} or [ ]) keys);
  inverse = step: invert (lib.genAttrs concrete step);
  concrete = filter (name: !isTemplate name) (lib.attrNames units);
  requiredThroughLink = inverse (related [ "requiredBy" ]);
  wantedThroughLink = inverse (related [
    "wantedBy"
    "upheldBy"
  ]);
  requires = name: related [ "requires" "bindsTo" ] name ++ requiredThroughLink name;
  pullsIn = name: requires name ++ related [ "wants" "upholds" ] name ++ wantedThroughLink name;
  pulledInBy = inverse pullsIn;
  requiredBy = inverse (name: requires name ++ related [ "requisite" ] name);
  triggers =
    name:
    lib.optionals (matches ".*[.](timer|socket|path)" name) (
      valuesOf name (
        unit:
        unit.timerConfig.Unit or unit.pathConfig.Unit or unit.socketConfig.Service
          or "${stemOf name}${lib.optionalString (isTrue (unit.socketConfig.Accept or false)) "@"}.service"
      )
    );
  triggeredBy = inverse triggers;

  bootTargets = map (name: "${name}.target") (
    words "default graphical multi-user basic sysinit sockets timers paths machines network network-online remote-fs local-fs"
  );
  startedAtBoot = closure pullsIn bootTargets;
  # Everything that runs a program. A timer, socket or path counts only if its service is not listed itself.
  workloads =
    let
      instances = filter (name: exists name && !isTemplate name) (
        closure (name: pullsIn name ++ triggers name) concrete
      );
      # The user has given these as text, or has enabled them from a package.
      opaque =
        namesWhere (it: sets "text" (customValues it) || sets "wantedBy" (customValues it)) (
          definitionsByName (options.systemd.units or { definitionsWithLocations = [ ]; })
        )
        ++ filter (name: !(rawUnits ? ${name}) && !lib.hasPrefix "cluster-" name) (
          concatMap pulledInByUser (words "wants requires bindsTo upholds")
        );
      # A definition that is a function, as for a modular service, can only be read after merging.
      functions = filter (name: lib.any builtins.isFunction (customDefinitionsOf name)) concrete;
      pulledInByUser =
        key:
        words (concatMap unwrap (lib.concatLists (select key (concatMap customDefinitionsOf concrete))))
        ++ concatMap (related [ key ]) functions;
    in
    filter (
      name:
      matches ".*[^@][.](service|socket|timer|path)" name
      && !isOwnUnit name
      && !lib.any (it: lib.elem it instances) (triggers name)
    ) (sortedSet (instances ++ opaque));

  filesOf = name: sortedSet (concatMap (it: owners.${it}) (sourcesOf name));
  unitsOf = invert owners;
  # The units of modular services are the user's, although a file among the system's modules defines them.
  isInNixpkgs =
    file:
    lib.hasPrefix "${toString modulesPath}/" file
    && !lib.hasPrefix "${toString modulesPath}/system/service/" file;
  # These test the location of a file, or of a unit's module, below nixos/modules.
  isModuleFile =
    pattern: file:
    isInNixpkgs file && matches pattern (lib.removePrefix "${toString modulesPath}/" file);
  isDefinedIn = pattern: name: lib.any (isModuleFile pattern) (filesOf name);
  # Several unrelated modules can share one of these locations.
  isMixedFile = matches ".*(<unknown-file>|/flake[.]nix|/configuration[.]nix)";
  # The enabled modules in a file. A module with instances, such as Redis, has no `enable` option and is not included.
  modulesIn =
    file:
    lib.optionals (!isMixedFile file) (
      filter (it: it.tree.enable.value == true) (modulesByFile.${file} or [ ])
    );
  moduleFilesOf = name: filter (file: modulesIn file != [ ]) (filesOf name);
  # The options of a unit whose module has no `enable` option, without the definitions of other instances.
  looseOptionsOf =
    name:
    let
      isOwnKey = key: lib.hasSuffix "-${key}" (stemOf name) || key == instanceOf name;
      narrow =
        option:
        if
          lib.any (
            it: builtins.isAttrs it.value && lib.any isOwnKey (lib.attrNames it.value)
          ) option.definitionsWithLocations
        then
          option
          // {
            definitionsWithLocations = map (
              it: it // { value = lib.filterAttrs (key: _: isOwnKey key) it.value; }
            ) option.definitionsWithLocations;
          }
        else
          option;
    in
    map narrow (
      filter (option: option.highestPrio < 1500) (
        concatMap (file: looseOptionsByFile.${file} or [ ]) (filesOf name)
      )
    );
  # The name by which `modules` and `exclude` select a unit.
  nameFor = name: lib.head (map (it: it.name) (concatMap modulesIn (filesOf name)) ++ [ name ]);
  # The module files that a file enables.
  enabledBy = invert (
    lib.genAttrs (concatMap moduleFilesOf concrete) (
      file:
      concatMap (it: map (definition: toString definition.file) it.tree.enable.definitionsWithLocations) (
        modulesIn file
      )
    )
  );

  accountKeys = kind: names: namesWhere (account: lib.elem account.name names) config.users.${kind};
  tmpfiles =
    concatMap (
      it: concatMap (tmpfilesRule (toString it.file)) (concatMap unwrap it.value)
    ) options.systemd.tmpfiles.rules.definitionsWithLocations
    ++ concatAttrs (
      name:
      concatMap (
        definition:
        concatMap (
          path:
          lib.mapAttrsToList (type: entry: {
            inherit (definition) file;
            inherit (entry) argument user group;
            inherit path type;
          }) (config.systemd.tmpfiles.settings.${name}.${path} or { })
        ) (concatMap lib.attrNames definition.values)
      )
    ) (definitionsByName options.systemd.tmpfiles.settings);
}
