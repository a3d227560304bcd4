# Finds the units and accounts that belong to a list of module or unit names.
{
  config,
  exceptions,
  inventory,
  lib,
  options,
}:
let
  inherit (import ../util.nix lib)
    closure
    matches
    namesWhere
    select
    sortedSet
    splitOn
    ;
  inherit (inventory)
    exists
    isTarget
    moduleFilesOf
    unitsOf
    ;
  inherit (lib) concatMap elem filter;

  # Follows a dotted name through the options. What remains after an option is the name of an instance.
  locate =
    tree: path:
    if path == [ ] || lib.isOption tree then
      [
        {
          inherit tree;
          instance = lib.concatStringsSep "." path;
        }
      ]
    else
      lib.optionals (tree ? ${lib.head path}) (locate tree.${lib.head path} (builtins.tail path));
  declarations =
    tree:
    if lib.isOption tree then
      lib.optionals (inventory.isVisible tree) (map toString tree.declarations)
    else if inventory.isVisible (tree.enable or null) then
      declarations tree.enable
    else
      concatMap declarations (lib.attrValues tree);

  # Returns the units that a name selects. For a whole module, it also returns its files and options.
  resolve =
    name:
    let
      path = splitOn "[.]" name;
      found = locate options.services path ++ locate options path;
      inherit (lib.head found) instance tree;
      files = filter (file: !inventory.isMixedFile file) (sortedSet (declarations tree));
      defined = concatMap unitsOf files;
      namesakes = filter (
        unit: inventory.stemOf unit == name || lib.hasPrefix "${name}-" unit
      ) inventory.concrete;
      isInstance =
        unit:
        lib.any (separator: lib.hasSuffix "${separator}${instance}" (inventory.stemOf unit)) [
          "-"
          "@"
        ];
      servers = filter (unit: exists unit && (isInstance unit || moduleFilesOf unit != [ ])) (
        concatMap configuredBy files
      );
      shared = filter (unit: moduleFilesOf unit != [ ]) (
        lib.subtractLists defined (concatMap configuredBy files)
      );
      shortest =
        units:
        filter (
          unit: lib.all (other: builtins.stringLength unit <= builtins.stringLength other) units
        ) units;
      instances = filter (
        unit: inventory.templateOf unit == "${lib.removeSuffix ".service" name}.service"
      ) inventory.startedAtBoot;
      only = units: {
        inherit units;
        files = [ ];
        trees = [ ];
      };
    in
    if matches ".*@([.]service)?" name then
      only instances
    else if matches ".*[.](service|socket|timer|path|target)" name then
      only (filter exists [ name ])
    else if path == [ ] || found == [ ] then
      only (filter exists [ "${name}.service" ])
    else if instance != "" then
      only (
        shortest (filter isInstance defined)
        ++ lib.optionals (lib.any isInstance (defined ++ servers)) servers
      )
      // {
        inherit shared;
        # The option with only this instance's definitions. The paths in a container's settings are not the host's.
        instances = lib.optional (lib.head tree.loc == "services") (
          tree
          // {
            definitionsWithLocations = map (
              it: it // { value = it.value.${instance} or { }; }
            ) tree.definitionsWithLocations;
          }
        );
      }
    else if inventory.isVisible (tree.enable or null) && tree.enable.value == false then
      only [ ]
    else
      {
        inherit files shared;
        trees = [ tree ];
        units = filter (unit: exists unit && !isSystemd unit) (
          (if defined == [ ] then namesakes else defined) ++ concatMap configuredBy files
        );
      };

  isSystemd = unit: elem unit inventory.bootTargets || matches "systemd-.*" unit;
  isFollowed = unit: !exceptions.isInfrastructure unit && !exceptions.mayServeHost unit;
  configuredBy =
    file: exceptions.serversOf file ++ filter isFollowed (concatMap unitsOf (inventory.enabledBy file));
  # A unit of the user's own may be anything, so it is followed only if nothing else starts it.
  isPrivate =
    parent: unit:
    inventory.related [ "wantedBy" ] unit == [ parent ]
    ||
      inventory.related [ "wantedBy" ] unit == [ ]
      && lib.subtractLists [ parent ] (inventory.pulledInBy unit) == [ ];

  dependencies = unit: inventory.pullsIn unit ++ inventory.related [ "after" "requisite" ] unit;
  neighbours =
    unit:
    filter (other: !exceptions.isInfrastructure other) (
      concatMap (file: unitsOf file ++ configuredBy file) (moduleFilesOf unit)
      ++ inventory.triggers unit
      ++ inventory.triggeredBy unit
      ++ filter (other: !isTarget other) (inventory.requiredBy unit)
      ++ filter (
        other:
        isTarget unit
        || isPrivate unit other
        || inventory.isDefinedIn ".*" other && !isTarget other && isFollowed other
      ) (inventory.pullsIn unit)
      ++ filter exceptions.isDatabase (dependencies unit)
    )
    ++ lib.optionals (lib.any exceptions.isAcme (dependencies unit)) exceptions.sharedAcmeUnits;

  accountDefinitions = kind: inventory.definitionsByName options.users.${kind};
in
{
  inherit resolve;
  # The units that a name selects, without the servers that it may share with other modules.
  ownUnits =
    name:
    let
      selected = resolve name;
    in
    lib.subtractLists (selected.shared or [ ]) selected.units;

  # `outside` are the units at which the search stops.
  find =
    {
      names,
      outside,
      foreignUsers ? [ ],
    }:
    let
      named = filter (it: it.units != [ ]) (map resolve names);
      admitted = filter (unit: exists unit && !elem unit outside);
      step = unit: lib.optionals (!inventory.isTemplate unit) (admitted (neighbours unit));
      all = closure step (admitted (concatMap (it: it.units) named));
      services = filter inventory.isService units;
      units = filter (unit: !inventory.isTemplate unit) all;
      files = sortedSet (concatMap (it: it.files) named ++ concatMap moduleFilesOf units);
      # A module that only adds a member to a group does not own either account.
      declared =
        kind: test:
        namesWhere (lib.any (it: elem it.file files && test it.values)) (accountDefinitions kind);
      users = sortedSet (
        declared "users" (values: select "group" values != [ ])
        ++ lib.subtractLists foreignUsers (
          inventory.accountKeys "users" (concatMap (inventory.rawSetting "User") services)
        )
      );
    in
    {
      inherit files services units;
      templates = filter inventory.isTemplate all;
      trees = concatMap (it: it.trees) named ++ map (it: it.tree) (concatMap inventory.modulesIn files);
      instances =
        concatMap (it: it.instances or [ ]) named ++ concatMap inventory.looseOptionsOf services;
      # A unit that is named itself starts even if it is not enabled.
      requested = concatMap (it: lib.optionals (it.trees == [ ]) it.units) named;
      needs = filter exists (
        sortedSet (
          concatMap dependencies units
          ++ concatMap exceptions.serversOf files
          ++ concatMap unitsOf (concatMap inventory.enabledBy files)
        )
      );
      users = lib.subtractLists [ "root" "nobody" ] users;
      groups = lib.subtractLists [ "root" "nogroup" ] (
        sortedSet (
          declared "groups" (values: select "members" values == [ ])
          ++ inventory.accountKeys "groups" (
            concatMap (inventory.rawSetting "Group") services
            ++ map (user: config.users.users.${user}.group) users
          )
        )
      );
    };
}
