# The module system: collects declarations and definitions, and merges them by priority.
lib:
with builtins;
let
  typeTag = value: value._type or "";
  withValues = definition: map (value: definition // { inherit value; });

  # Resolves mkIf and mkMerge in the definition of an option.
  discharge =
    value:
    if typeTag value == "merge" then
      concatMap discharge value.contents
    else if typeTag value == "if" then
      lib.optionals value.condition (discharge value.content)
    else
      [ value ];

  # Moves mkIf, mkMerge and mkOverride from an attribute set to its attributes, without evaluating conditions.
  pushDown =
    value:
    if typeTag value == "merge" then
      concatMap pushDown value.contents
    else if typeTag value == "if" || typeTag value == "override" then
      map (mapAttrs (_: content: value // { inherit content; })) (pushDown value.content)
    else
      [ value ];

  unwrap =
    tag: default: definition:
    definition
    // (
      if typeTag definition.value == tag then
        {
          inherit (definition.value) priority;
          value = definition.value.content;
        }
      else
        { priority = default; }
    );

  # Further declarations of an option add modules to its submodule type.
  mergeDeclarations =
    declarations:
    let
      merged = foldl' (first: second: first // second) { } declarations;
    in
    merged
    // lib.optionalAttrs (length declarations > 1) {
      type = merged.type.substSubModules (concatMap (option: option.type.getSubModules) declarations);
    };

  evalOption =
    loc: option: definitions:
    if option.readOnly or false && length definitions > 1 then
      throw "The option `${lib.showOption loc}' is read-only."
    else
      lib.mergeDefinitions loc option.type (
        lib.optional (option ? default) {
          file = "default";
          value = lib.mkOverride 1500 option.default;
        }
        ++ definitions
      );

  evalTree =
    prefix: declarations: definitions:
    let
      defined = lib.definitionsByName (
        concatMap (definition: withValues definition (pushDown definition.value)) definitions
      );
      children = mapAttrs (
        name: declared:
        let
          loc = prefix ++ [ name ];
        in
        if lib.isOption (head declared).value then
          rec {
            options = mergeDeclarations (catAttrs "value" declared) // {
              inherit loc;
              inherit (merged) definitionsWithLocations highestPrio;
              declarations = catAttrs "file" declared;
              value = config;
            };
            merged = evalOption loc options (defined.${name} or [ ]);
            config = merged.mergedValue;
            undeclared = [ ];
          }
        else
          evalTree loc declared (defined.${name} or [ ])
      ) (lib.definitionsByName declarations);
    in
    {
      options = mapAttrs (_: child: child.options) children;
      config = mapAttrs (_: child: child.config) children;
      undeclared =
        map (name: prefix ++ [ name ]) (attrNames (removeAttrs defined (attrNames children)))
        ++ concatMap (child: child.undeclared) (attrValues children);
    };
in
rec {
  mkIf = condition: content: {
    _type = "if";
    inherit condition content;
  };
  mkMerge = contents: {
    _type = "merge";
    inherit contents;
  };
  mkOverride = priority: content: {
    _type = "override";
    inherit priority content;
  };
  mkForce = mkOverride 50;
  mkDefault = mkOverride 1000;
  mkOrder = priority: content: {
    _type = "order";
    inherit priority content;
  };
  mkBefore = mkOrder 500;
  mkAfter = mkOrder 1500;

  isOption = value: typeTag value == "option";
  showOption = concatStringsSep ".";
  mkOption = attributes: attributes // { _type = "option"; };
  mkEnableOption =
    name:
    mkOption {
      type = lib.types.bool;
      default = false;
      example = true;
      description = "Whether to enable ${name}.";
    };
  mkPackageOption =
    pkgs: name: _:
    mkOption {
      type = lib.types.package;
      default = pkgs.${name};
      defaultText = lib.literalExpression "pkgs.${name}";
      description = "The ${name} package to use.";
    };

  definitionsByName =
    definitions:
    zipAttrsWith (_: values: values) (
      map (definition: mapAttrs (_: value: definition // { inherit value; }) definition.value) definitions
    );

  mergeDefinitions =
    loc: type: definitions:
    let
      active = map (unwrap "override" 100) (
        concatMap (definition: withValues definition (discharge definition.value)) definitions
      );
      strongest = head (sort lessThan (catAttrs "priority" active));
      final = sort (first: second: first.priority < second.priority) (
        map (unwrap "order" 1000) (filter (definition: definition.priority == strongest) active)
      );
      invalid = filter (definition: !type.check definition.value) final;
    in
    {
      isDefined = active != [ ];
      definitionsWithLocations = final;
      highestPrio = if active == [ ] then 9999 else strongest;
      mergedValue =
        if active == [ ] then
          throw "The option `${showOption loc}' was accessed but has no value defined."
        else if invalid != [ ] then
          throw "A definition for option `${showOption loc}' in ${(head invalid).file} is not of type `${type.description}'."
        else
          type.merge loc final;
    };

  evalModules =
    {
      modules,
      specialArgs ? { },
      prefix ? [ ],
    }:
    let
      arguments = {
        inherit lib;
        inherit (tree) config options;
      }
      // specialArgs;
      load =
        parentKey: index: source:
        let
          isFile = isPath source || isString source;
          value = if isFile then import source else source;
          module =
            if isFunction value then
              value (mapAttrs (name: _: tree.config._module.args.${name}) (functionArgs value) // arguments)
            else
              value;
          shorthand = removeAttrs module [
            "_file"
            "imports"
            "options"
            "config"
          ];
        in
        rec {
          key = if isFile then toString source else "${parentKey}:${toString index}";
          file = module._file or key;
          imports = module.imports or [ ];
          options = module.options or { };
          config =
            if !(module ? config || module ? options) then
              shorthand
            else if shorthand == { } then
              module.config or { }
            else
              throw "Module ${key} has an unsupported attribute `${head (attrNames shorthand)}'.";
        };
      builtinModule.options._module.args = mkOption { type = lib.types.lazyAttrsOf lib.types.raw; };
      # As in nixpkgs, list definitions are concatenated in reverse breadth-first order.
      loaded = lib.reverseList (genericClosure {
        startSet = lib.imap0 (load "module") (modules ++ [ builtinModule ]);
        operator = module: lib.imap0 (load module.key) module.imports;
      });
      sections =
        name:
        map (module: {
          inherit (module) file;
          value = module.${name};
        }) loaded;
      tree = evalTree prefix (sections "options") (sections "config");
    in
    {
      options = removeAttrs tree.options [ "_module" ];
      config =
        if tree.undeclared == [ ] then
          removeAttrs tree.config [ "_module" ]
        else
          throw "The option `${showOption (head tree.undeclared)}' does not exist.";
    };
}
