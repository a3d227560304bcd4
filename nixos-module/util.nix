# Helpers for lists, paths and the values of systemd directives.
lib: rec {
  concatAttrs = f: set: lib.concatLists (lib.mapAttrsToList f set);
  namesWhere = test: set: lib.filter (name: test set.${name}) (lib.attrNames set);
  sortedSet = strings: lib.attrNames (lib.genAttrs strings (_: null));
  intersect = first: lib.filter (value: lib.elem value first);
  overlap = first: lib.any (value: lib.elem value first);

  # Returns `roots` and everything that `step` reaches from them.
  closure =
    step: roots:
    let
      toKeys = map (key: {
        inherit key;
      });
    in
    sortedSet (
      map (it: it.key) (
        builtins.genericClosure {
          startSet = toKeys roots;
          operator = { key }: toKeys (step key);
        }
      )
    );

  # Turns { a = [ "b" ]; } into a function from "b" to [ "a" ].
  invert =
    edges:
    let
      reversed = builtins.zipAttrsWith (_: lib.unique) (
        concatAttrs (
          from:
          map (to: {
            ${to} = from;
          })
        ) edges
      );
    in
    name: reversed.${name} or [ ];

  matches = pattern: text: builtins.match pattern text != null;
  splitOn =
    pattern: value:
    lib.filter (part: lib.isString part && part != "") (
      builtins.split pattern (builtins.unsafeDiscardStringContext (toString value))
    );
  words = splitOn "[[:space:]'\"]+";
  isTrue = value: matches "1|true|yes|on" (toString value);
  commas = lib.concatStringsSep ", ";
  nixList =
    values: "[ ${lib.concatMapStrings (value: "${lib.strings.escapeNixString value} ") values}]";

  normalize =
    path: "/${lib.concatStringsSep "/" (lib.filter (part: part != ".") (splitOn "/" path))}";
  isWithin =
    directory: path: lib.hasPrefix "${lib.removeSuffix "/" (toString directory)}/" "${path}/";
  isWithinAny = directories: path: lib.any (directory: isWithin directory path) directories;
  outermost =
    paths: lib.filter (path: !isWithinAny (lib.subtractLists [ path ] paths) path) (sortedSet paths);

  # Resolves mkIf, mkMerge and priorities in a definition. Unlike merging, this evaluates none of its attributes.
  unwrap =
    value:
    if value._type or "" == "merge" then
      lib.concatMap unwrap value.contents
    else if value ? _type && value ? content then
      lib.optionals (value.condition or true) (unwrap value.content)
    else
      [ value ];
  select = key: lib.concatMap (value: lib.optionals (value ? ${key}) (unwrap value.${key}));

  # Adds `module` to every element of another module's option. Unlike a definition, this creates no elements.
  extendEach = module: lib.mkOption { type = lib.types.attrsOf (lib.types.submodule module); };
}
