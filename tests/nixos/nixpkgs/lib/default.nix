# The subset of nixpkgs' lib that hotspare and the model use. Set NIXPKGS_LIB to use the real one.
with builtins;
let
  isWithin = directory: path: lib.hasPrefix "${toString directory}/" "${toString path}/";

  lib =
    import ./modules.nix lib
    // import ./types.nix lib
    // import ./docs.nix lib
    // rec {
      inherit (builtins)
        all
        any
        attrNames
        attrValues
        concatLists
        concatMap
        concatStringsSep
        elem
        elemAt
        filter
        head
        isBool
        isList
        isString
        length
        listToAttrs
        mapAttrs
        replaceStrings
        ;

      optional = condition: value: if condition then [ value ] else [ ];
      optionals = condition: values: if condition then values else [ ];
      optionalString = condition: text: if condition then text else "";
      optionalAttrs = condition: set: if condition then set else { };
      mod = dividend: divisor: dividend - divisor * (dividend / divisor);

      toList = value: if isList value then value else [ value ];
      unique = foldl' (seen: value: if elem value seen then seen else seen ++ [ value ]) [ ];
      count = test: list: length (filter test list);
      imap0 = f: list: genList (index: f index (elemAt list index)) (length list);
      take = limit: list: genList (elemAt list) (if length list < limit then length list else limit);
      reverseList = list: imap0 (index: _: elemAt list (length list - index - 1)) list;
      subtractLists = unwanted: filter (value: !elem value unwanted);

      nameValuePair = name: value: { inherit name value; };
      genAttrs = names: f: listToAttrs (map (name: nameValuePair name (f name)) names);
      mapAttrsToList = f: set: attrValues (mapAttrs f set);
      mapAttrs' = f: set: listToAttrs (mapAttrsToList f set);
      filterAttrs = test: set: removeAttrs set (filter (name: !test name set.${name}) (attrNames set));

      concatStrings = concatStringsSep "";
      concatMapStrings = f: list: concatStrings (map f list);
      hasPrefix = prefix: text: substring 0 (stringLength prefix) text == prefix;
      hasSuffix =
        suffix: text:
        stringLength text >= stringLength suffix
        && substring (stringLength text - stringLength suffix) (-1) text == suffix;
      hasInfix = infix: text: replaceStrings [ infix ] [ "" ] text != text;
      removePrefix =
        prefix: text: if hasPrefix prefix text then substring (stringLength prefix) (-1) text else text;
      removeSuffix =
        suffix: text:
        if hasSuffix suffix text then substring 0 (stringLength text - stringLength suffix) text else text;
      toLower =
        let
          letters = text: genList (index: substring index 1 text) 26;
        in
        replaceStrings (letters "ABCDEFGHIJKLMNOPQRSTUVWXYZ") (letters "abcdefghijklmnopqrstuvwxyz");
      strings.escapeNixString = toJSON;
      escapeShellArg = value: "'${replaceStrings [ "'" ] [ "'\\''" ] (toString value)}'";
      escapeShellArgs = values: toString (map escapeShellArg values);

      getExe' = package: name: "${package}/bin/${name}";
      makeBinPath = packages: concatStringsSep ":" (map (package: "${package}/bin") packages);
      fileContents = file: removeSuffix "\n" (readFile file);
      importTOML = file: fromTOML (readFile file);
      platforms.linux = [
        "x86_64-linux"
        "aarch64-linux"
      ];
      licenses = {
        mit.spdxId = "MIT";
        asl20.spdxId = "Apache-2.0";
      };
      fileset = {
        unions = map (file: if pathExists file then file else throw "${toString file} does not exist");
        toSource =
          { root, fileset }:
          path {
            name = "source";
            path = root;
            filter = file: _: any (included: isWithin included file || isWithin file included) fileset;
          };
      };
    };
in
lib
