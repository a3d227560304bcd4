# Option types: how values are checked, merged and described.
lib:
with builtins;
let
  values = catAttrs "value";
  mergeEqualOption =
    loc: definitions:
    if all (value: value == (head definitions).value) (tail (values definitions)) then
      (head definitions).value
    else
      throw "The option `${lib.showOption loc}' has conflicting definition values.";
  mkOptionType =
    type:
    {
      description = type.name;
      check = _: true;
      merge = mergeEqualOption;
      getSubOptions = _: { };
      getSubModules = null;
    }
    // type;
  simple = name: check: mkOptionType { inherit name check; };

  # nixpkgs parenthesises a nested description depending on its grammatical class.
  withClass = class: type: type // { inherit class; };
  phrase =
    classes: type:
    if elem (type.class or "noun") ([ "noun" ] ++ classes) then
      type.description
    else
      "(${type.description})";

  container =
    constructor: wildcard: element: type:
    mkOptionType (
      {
        class = "composite";
        inherit (element) getSubModules;
        substSubModules = modules: constructor (element.substSubModules modules);
        getSubOptions = prefix: element.getSubOptions (prefix ++ wildcard);
      }
      // type
    );

  attrsWith =
    isLazy: element:
    container (attrsWith isLazy) [ "<name>" ] element {
      name = "attribute set of ${phrase [ "composite" ] element}";
      check = isAttrs;
      merge =
        loc: definitions:
        mapAttrs (_: merged: merged.mergedValue) (
          lib.filterAttrs (_: merged: isLazy || merged.isDefined) (
            mapAttrs (name: lib.mergeDefinitions (loc ++ [ name ]) element) (lib.definitionsByName definitions)
          )
        );
    };
in
{
  inherit mergeEqualOption mkOptionType;

  types = rec {
    raw = simple "raw value" (_: true);
    unspecified = raw;
    anything = simple "anything" (_: true);
    bool = simple "boolean" isBool;
    int = simple "signed integer" isInt;
    ints = {
      between =
        low: high:
        simple "integer between ${toString low} and ${toString high} (both inclusive)" (
          value: isInt value && value >= low && value <= high
        );
      unsigned = withClass "clause" (
        simple "unsigned integer, meaning >=0" (value: isInt value && value >= 0)
      );
      positive = withClass "clause" (
        simple "positive integer, meaning >0" (value: isInt value && value > 0)
      );
    };
    port = ints.between 0 65535 // {
      description = "16 bit unsigned integer; between 0 and 65535 (both inclusive)";
    };
    str = simple "string" isString;
    strMatching =
      pattern:
      simple "string matching the pattern ${pattern}" (
        value: isString value && match pattern value != null
      );
    lines = simple ''strings concatenated with "\n"'' isString // {
      merge = _: definitions: concatStringsSep "\n" (values definitions);
    };
    path = simple "absolute path" (
      value: (isString value || isPath value || value ? outPath) && lib.hasPrefix "/" (toString value)
    );
    package = simple "package" (value: value.type or "" == "derivation");
    enum =
      allowed:
      withClass "conjunction" (
        simple "one of ${concatStringsSep ", " (map toJSON allowed)}" (value: elem value allowed)
      );
    either =
      first: second:
      withClass "conjunction" (
        simple "${first.description} or ${second.description}" (
          value: first.check value || second.check value
        )
      );

    nullOr =
      element:
      container nullOr [ ] element {
        name = "null or ${phrase [ "conjunction" ] element}";
        class = "conjunction";
        check = value: value == null || element.check value;
        merge =
          loc: definitions:
          (if elem null (values definitions) then mergeEqualOption else element.merge) loc definitions;
      };
    listOf =
      element:
      container listOf [ "*" ] element {
        name = "list of ${phrase [ "composite" ] element}";
        check = isList;
        merge =
          loc:
          concatMap (
            definition:
            concatMap (
              value:
              let
                merged = lib.mergeDefinitions (loc ++ [ "*" ]) element [ (definition // { inherit value; }) ];
              in
              lib.optional merged.isDefined merged.mergedValue
            ) definition.value
          );
      };
    nonEmptyListOf =
      element:
      listOf element
      // {
        description = "non-empty (${(listOf element).description})";
        check = value: isList value && value != [ ];
      };
    attrsOf = attrsWith false;
    lazyAttrsOf = attrsWith true;

    deferredModule = mkOptionType {
      name = "module";
      merge = _: definitions: { imports = values definitions; };
    };
    submodule =
      modules:
      let
        evaluate =
          prefix: definitions:
          lib.evalModules {
            inherit prefix;
            specialArgs.name = elemAt prefix (length prefix - 1);
            modules =
              lib.toList modules
              ++ map (value: if isAttrs value then { config = value; } else value) (values definitions);
          };
      in
      mkOptionType {
        name = "submodule";
        class = "other";
        check = value: isAttrs value || isFunction value || isPath value;
        merge = loc: definitions: (evaluate loc definitions).config;
        getSubOptions = prefix: (evaluate prefix [ ]).options;
        getSubModules = lib.toList modules;
        substSubModules = submodule;
      };
  };
}
