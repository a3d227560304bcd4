# Types and option constructors that the other files in this directory share.
lib:
let
  inherit (lib) mkOption types;
  withDefault =
    default: type: description:
    mkOption { inherit type default description; };
  showing =
    defaultText: type: description:
    withDefault null (types.nullOr type) description // { inherit defaultText; };
  toNix =
    value: if lib.isList value then (import ../util.nix lib).nixList value else builtins.toJSON value;
in
{
  # A null value omits the setting from the configuration, so hotspare's own default applies.
  optional = type: withDefault null (types.nullOr type);
  # Like `optional`, but the manual shows hotspare's default, as a value or in words.
  defaultsTo = value: showing (lib.literalExpression (toNix value));
  defaultsToText = text: showing (lib.literalMD text);
  listOf = type: withDefault [ ] (types.listOf type);
  attrsOf = type: withDefault { } (types.attrsOf type);
  flag = withDefault false types.bool;
  required = type: description: mkOption { inherit type description; };
  example = example: option: option // { inherit example; };

  duration = types.strMatching "([0-9]+([.][0-9]+)? ?(ms|s|min|h|d) ?)+" // {
    description = "duration such as \"500ms\", \"1.5s\" or \"2min\"";
  };
  hostName = types.strMatching "[a-zA-Z0-9][a-zA-Z0-9.-]{0,62}";
  unitName = types.strMatching "[a-zA-Z0-9@%:_.\\-]+[.](service|socket|timer|path|target)";
}
