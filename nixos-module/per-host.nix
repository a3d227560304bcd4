# Reports the parts of a group's modules that belong to one host: its agents, and names derived from its host name.
{
  config,
  hotspareAnalysis,
  lib,
  ...
}:
let
  inherit (import ./util.nix lib)
    commas
    concatAttrs
    matches
    nixList
    select
    sortedSet
    splitOn
    unwrap
    ;
  inherit (import ./topology.nix { inherit config lib; }) concatLocalGroups host;
  inherit (hotspareAnalysis)
    exceptions
    groups
    inventory
    membership
    settings
    ;
  inherit (lib)
    concatMap
    elem
    filter
    optional
    optionals
    ;

  # The enabled modules of a unit's file, and their parts that have an `enable` option of their own.
  rolesOf =
    unit:
    concatMap (
      module:
      [ module.name ]
      ++ concatAttrs (
        key: part:
        optional (
          isAgentRole key && inventory.isVisible (part.enable or null) && part.enable.value == true
        ) key
      ) module.tree
    ) (concatMap inventory.modulesIn (inventory.filesOf unit));
  isAgentRole = matches "(.*[.-])?(${exceptions.agentRoles})";
  isAgent =
    unit:
    elem "nss-user-lookup.target" (inventory.related [ "before" ] unit)
    ||
      exceptions.hasAgentName unit
      && lib.any isAgentRole (rolesOf unit)
      && !lib.all isAgentRole (rolesOf unit);

  agentWarning =
    name: group:
    let
      inherit (groups.${name}.derived) members;
      # An entry that selects nothing but agents asks for them.
      intended = concatMap (units: optionals (lib.all isAgent (filter inventory.isService units)) units) (
        map membership.ownUnits (group.modules ++ group.services)
      );
      agents = filter isAgent (lib.subtractLists intended members.services);
    in
    optional (agents != [ ]) ''
      services.hotspare.groups.${name}: these units serve their own host, but would be stopped on a standby: ${commas agents}.
      To keep them on every node, add: services.hotspare.groups.${name}.exclude = ${nixList agents};
      If only the primary needs them, add: services.hotspare.groups.${name}.modules = ${nixList agents};'';

  # Returns the unset options whose default is computed from the host name. That default may fail to evaluate, so this
  # reads `defaultText`. `values` are the definitions of the option or set of options at `path`.
  hostDefaults =
    path: declared: values:
    if !lib.isOption declared then
      optionals (lib.all builtins.isAttrs values && isEnabled declared values) (
        concatAttrs (key: it: hostDefaults (path ++ [ key ]) it (select key values)) (
          removeAttrs declared [ "_module" ]
        )
      )
    else if declared.visible or true != true then
      [ ]
    else if
      matches ".*networking[.](hostName|fqdn).*" (builtins.toJSON (declared.defaultText or ""))
    then
      optional (values == [ ]) (lib.showOption path)
    else
      hostDefaultsIn path (declared.type or lib.types.unspecified) values;
  hostDefaultsIn =
    path: type: values:
    if type.name == "submodule" then
      hostDefaults path (type.getSubOptions path) values
    else if type.getSubModules == null || values == [ ] || !lib.all builtins.isAttrs values then
      [ ]
    else if type.name == "nullOr" then
      hostDefaultsIn path type.nestedTypes.elemType values
    else
      optionals (type.name == "attrsOf") (
        concatMap (key: hostDefaultsIn (path ++ [ key ]) type.nestedTypes.elemType (select key values)) (
          concatMap lib.attrNames values
        )
      );
  isEnabled =
    declared: values:
    !inventory.isVisible (declared.enable or null)
    || (
      if select "enable" values == [ ] then
        declared.enable.defaultText or declared.enable.default or true != false
      else
        elem true (select "enable" values)
    );

  domain = config.networking.domain or null;
  namesHost =
    text:
    let
      name = lib.toLower (
        toString (lib.take 1 (splitOn "[:/]" (lib.replaceStrings [ "https://" "http://" ] [ "" "" ] text)))
      );
      own = lib.toLower host;
    in
    name == own
    || (
      if domain == null then
        lib.hasPrefix "${own}." name
      else
        lib.hasSuffix ".${own}.${domain}" ".${name}"
    );
  # Whether the user has set a public name in this option to the host's name.
  isSetToHost =
    option:
    let
      key = lib.head (lib.reverseList option.loc);
    in
    lib.any (it: exceptions.isPublicName it.key && namesHost it.text) (
      settings.definedIn [ { ${key} = option; } ]
    )
    ||
      key == "virtualHosts"
      && builtins.isAttrs option.value
      && lib.any namesHost (
        lib.attrNames (
          lib.filterAttrs (_: it: inventory.customValues it != [ ]) (inventory.definitionsByName option)
        )
      );

  hostNamesIn =
    tree:
    if !lib.isOption tree then
      optionals (settings.isActive tree) (concatMap hostNamesIn (lib.attrValues tree))
    else
      settings.orNothing (
        hostDefaults tree.loc tree (
          optionals (tree.highestPrio < 1500) (concatMap (it: unwrap it.value) tree.definitionsWithLocations)
        )
      )
      ++ settings.orNothing (optional (isSetToHost tree) (lib.showOption tree.loc));

  nameWarning =
    name: group:
    let
      inherit (groups.${name}.expected) members;
      found = concatMap hostNamesIn (
        members.trees ++ concatMap inventory.looseOptionsOf members.services
      );
      names = filter (it: !exceptions.mayNameHost it && !elem "option:${it}" group.exclude) (
        sortedSet found
      );
    in
    optional (names != [ ]) ''
      services.hotspare.groups.${name}: these options contain the name of one node, although their service moves between nodes: ${commas names}.
      Set each to the same name on all candidates, such as that of the group's address. Keep a name on which existing data depends.
      If they are as intended, add: services.hotspare.groups.${name}.exclude = ${
        nixList (map (it: "option:${it}") names)
      };'';
in
{
  warnings = lib.mkIf config.services.hotspare.enable (
    concatLocalGroups agentWarning ++ concatLocalGroups nameWarning
  );
}
