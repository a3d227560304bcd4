# Lists options in the form that the NixOS manual uses.
lib:
with builtins;
let
  quoteName = name: if match "[a-zA-Z_][a-zA-Z0-9_-]*" name == null then toJSON name else name;
  pretty =
    value:
    if isList value then
      "[ ${lib.concatMapStrings (element: "${pretty element} ") value}]"
    else if isAttrs value then
      "{ ${
        lib.concatStrings (
          lib.mapAttrsToList (name: element: "${quoteName name} = ${pretty element}; ") value
        )
      }}"
    else
      toJSON value;
  render = value: if value ? _type then value else lib.literalExpression (pretty value);
  describe =
    option:
    {
      name = lib.showOption option.loc;
      type = option.type.description;
      inherit (option) description;
    }
    // lib.optionalAttrs (lib.hasPrefix "list of" option.type.description) { default = render [ ]; }
    // lib.optionalAttrs (option ? default) { default = render (option.defaultText or option.default); }
    // lib.optionalAttrs (option ? example) { example = render option.example; };
in
rec {
  literalExpression = text: {
    _type = "literalExpression";
    inherit text;
  };
  literalMD = text: {
    _type = "literalMD";
    inherit text;
  };
  optionAttrSetToDocList =
    node:
    if lib.isOption node then
      [ (describe node) ] ++ optionAttrSetToDocList (node.type.getSubOptions node.loc)
    else
      concatMap optionAttrSetToDocList (attrValues node);
}
