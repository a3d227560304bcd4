# Flattens the options of modules and the commands of units into entries of the form { key, text, isDefault }.
# `isDefault` marks a text that the user has not written.
{ inventory, lib }:
let
  inherit (import ../util.nix lib)
    concatAttrs
    matches
    select
    splitOn
    unwrap
    ;
  inherit (lib) concatMap filter optionals;

  orNothing =
    values:
    let
      result = builtins.tryEval (builtins.deepSeq values values);
    in
    optionals result.success result.value;

  isPackageSet = value: value ? callPackage || value ? recurseForDerivations;
  maxDepth = 12;
  flatten =
    isDefault: depth: key: definition:
    let
      descend = flatten isDefault (depth - 1);
      entries =
        value:
        if
          lib.isString value
          || builtins.isPath value && matches ".*(dir|directory|folder|home|location|path)" (lib.toLower key)
        then
          [
            {
              inherit isDefault;
              key = lib.toLower key;
              text = builtins.unsafeDiscardStringContext (toString value);
            }
          ]
        else if lib.isList value then
          concatMap (descend key) value
        else if value ? outPath then
          descend key (value.text or null)
        else
          optionals (builtins.isAttrs value && !isPackageSet value && value.enable or true != false) (
            concatMap (descend key) (filter (matches "/.*") (lib.attrNames value)) ++ concatAttrs descend value
          );
    in
    optionals (depth > 0) (orNothing (concatMap entries (unwrap definition)));

  # A default that is computed from other options may fail in a way that cannot be caught, and `defaultText` marks
  # those. A module serialises all of its `settings`, so they are safe to evaluate.
  ofOption =
    scope: key: option:
    if option.highestPrio >= 1500 then
      optionals scope.defaults (flatten true maxDepth key (option.defaultText or option.default or null))
    else
      concatMap (
        it:
        let
          isDefault = inventory.isInNixpkgs (toString it.file);
        in
        optionals (scope.nixpkgs || !isDefault) (flatten isDefault maxDepth key it.value)
      ) option.definitionsWithLocations;
  ofTree =
    scope: key: tree:
    if !lib.isOption tree then
      optionals (isActive tree) (concatAttrs (ofTree scope) tree)
    else
      optionals (inventory.isVisible tree && !matches ".*([pP]ackages?|pkgs)" key) (
        orNothing (ofOption scope key tree)
        ++ optionals (scope.defaults && key == "settings") (flatten true maxDepth key tree.value)
      );
  isActive =
    tree:
    !inventory.isVisible (tree.enable or null)
    || orNothing [ (tree.enable.value == false) ] != [ true ];

  # Reads the scripts and the environment of a unit, and those of its directives that pass the test.
  ofUnitWhere =
    test: name:
    let
      read =
        isDefault: definitions:
        flatten isDefault maxDepth "" (
          concatMap (key: select key definitions) (
            splitOn " " "preStart script scriptArgs postStart reload preStop postStop"
          )
          ++ map (it: removeAttrs it [ "PATH" ]) (select "environment" definitions)
          ++ map (lib.filterAttrs (key: _: test key)) (
            concatMap (key: select key definitions) (splitOn " " "serviceConfig pathConfig unitConfig")
          )
        );
      isCustom = !inventory.isDefinedIn ".*" name;
    in
    map (it: it // { text = inventory.expand name it.text; }) (
      read (!isCustom) (inventory.mergedOf name)
      ++ optionals (!isCustom) (read false (inventory.customDefinitionsOf name))
    );
in
{
  inherit isActive orNothing;
  # `scope.defaults` adds the defaults, and `scope.nixpkgs` what other modules have set, such as a virtual host.
  ofTrees = scope: concatMap (ofTree scope "");
  # Only what the user has set.
  definedIn = concatMap (
    ofTree {
      nixpkgs = false;
      defaults = false;
    } ""
  );
  commandsOf = ofUnitWhere (matches "Exec(Start|Stop).*|Environment");
  # The omitted directives deny access, or contain paths inside the unit's own namespace.
  ofUnit = ofUnitWhere (
    key:
    !matches "Description|Documentation|Inaccessible.*|NoExecPaths|TemporaryFileSystem|Bind.*Paths" key
  );
}
