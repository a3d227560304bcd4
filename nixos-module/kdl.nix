# Renders a KDL 2 document from a list of nodes { name, arguments, properties, children, comment }.
# Properties whose value is null are omitted.
let
  inherit (builtins)
    attrNames
    concatMap
    concatStringsSep
    isAttrs
    isBool
    isFloat
    isInt
    isString
    match
    replaceStrings
    toJSON
    typeOf
    ;

  string =
    text:
    "\"${
      replaceStrings
        [
          "\\"
          "\""
          "\n"
          "\r"
          "\t"
        ]
        [
          "\\\\"
          "\\\""
          "\\n"
          "\\r"
          "\\t"
        ]
        text
    }\"";

  # Quotes a name unless it is in a conservative subset of KDL's bare identifiers.
  identifier = text: if match "[a-zA-Z_][a-zA-Z0-9_-]*" text != null then text else string text;

  value =
    v:
    if isString v then
      string v
    else if isBool v then
      (if v then "#true" else "#false")
    else if isInt v || isFloat v then
      toJSON v
    else if v == null then
      "#null"
    else if isAttrs v && v ? outPath then
      string (toString v)
    else
      throw "cannot render a ${typeOf v} as KDL: expected a string, number, boolean or null";

  node =
    indent:
    {
      name,
      arguments ? [ ],
      properties ? { },
      children ? [ ],
      comment ? null,
    }:
    let
      property =
        key: if properties.${key} == null then [ ] else [ "${identifier key}=${value properties.${key}}" ];
      head = [ (identifier name) ] ++ map value arguments ++ concatMap property (attrNames properties);
      body = if children == [ ] then "" else " {\n${nodes "${indent}    " children}${indent}}";
    in
    "${indent}${concatStringsSep " " head}${body}${if comment == null then "" else " // ${comment}"}\n";

  nodes = indent: list: concatStringsSep "" (map (node indent) list);
in
nodes ""
