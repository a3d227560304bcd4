# Models the unit options of system/boot/systemd.nix and nixos/lib/systemd-lib.nix.
{
  config,
  lib,
  option,
  pkgs,
  ...
}:
let
  inherit (lib) mkIf types;
  cfg = config.systemd;

  unitNames = option (types.listOf (
    types.strMatching "[a-zA-Z0-9@%:_.\\-]+[.](service|socket|device|mount|automount|swap|target|path|timer|scope|slice)"
  )) [ ];
  # Definitions of a directive are concatenated if one is a list, and must be equal otherwise.
  section = option (types.attrsOf (
    lib.mkOptionType {
      name = "systemd option";
      merge =
        location: definitions:
        if lib.any ({ value, ... }: lib.isList value) definitions then
          lib.concatMap ({ value, ... }: lib.toList value) definitions
        else
          lib.mergeEqualOption location definitions;
    }
  )) { };

  dependencies = {
    after = "After";
    before = "Before";
    bindsTo = "BindsTo";
    partOf = "PartOf";
    requires = "Requires";
    wants = "Wants";
  };
  unitDirectives = dependencies // {
    description = "Description";
    restartTriggers = "X-Restart-Triggers";
    reloadTriggers = "X-Reload-Triggers";
  };
  scripts = {
    preStart = "ExecStartPre";
    script = "ExecStart";
    postStart = "ExecStartPost";
    preStop = "ExecStop";
    postStop = "ExecStopPost";
  };

  common.options = lib.mapAttrs (_: _: unitNames) dependencies // {
    enable = option types.bool true;
    wantedBy = unitNames;
    requiredBy = unitNames;
    description = option types.str "";
    restartTriggers = option (types.listOf types.unspecified) [ ];
    reloadTriggers = option (types.listOf types.unspecified) [ ];
    overrideStrategy = option (types.enum [
      "asDropinIfExists"
      "asDropin"
    ]) "asDropinIfExists";
    unitConfig = section;
  };
  units =
    module:
    option (types.attrsOf (
      types.submodule [
        common
        module
      ]
    )) { };

  service = { name, config, ... }: {
    options = lib.mapAttrs (_: _: option types.lines "") scripts // {
      environment = option (types.attrsOf (types.nullOr types.str)) { };
      path = option (types.listOf (types.either types.package types.str)) [ ];
      reloadIfChanged = option types.bool false;
      restartIfChanged = option types.bool true;
      stopIfChanged = option types.bool true;
      serviceConfig = section;
    };
    config = {
      path = lib.mkAfter [
        pkgs.coreutils
        pkgs.findutils
        pkgs.gnugrep
        pkgs.gnused
        cfg.package
      ];
      environment.PATH = lib.makeBinPath config.path;
      serviceConfig = lib.mapAttrs' (
        key: directive:
        let
          program = "${lib.replaceStrings [ "@" ] [ "_" ] name}-${key}";
        in
        lib.nameValuePair directive (
          mkIf (
            config.${key} != ""
          ) "${pkgs.writeShellScriptBin program "set -e\n\n${config.${key}}"}/bin/${program}"
        )
      ) scripts;
    };
  };

  render =
    directives:
    lib.concatStrings (
      lib.mapAttrsToList (
        key: values:
        lib.concatMapStrings (
          value: "${key}=${if lib.isBool value then builtins.toJSON value else toString value}\n"
        ) (lib.toList values)
      ) directives
    );
  unitSection =
    unit:
    "[Unit]\n"
    + render (
      lib.filterAttrs (_: value: value != "") (
        lib.mapAttrs' (key: directive: lib.nameValuePair directive (toString unit.${key})) unitDirectives
      )
    )
    + render unit.unitConfig;
  typeSections = {
    path = unit: "[Path]\n" + render unit.pathConfig;
    socket =
      unit: "[Socket]\n" + render unit.socketConfig + render { ListenStream = unit.listenStreams; };
    slice = _: "";
    target = _: "";
    timer = unit: "[Timer]\n" + render unit.timerConfig;
    service =
      unit:
      "[Service]\n"
      + render {
        Environment = lib.mapAttrsToList (key: value: builtins.toJSON "${key}=${value}") (
          lib.filterAttrs (_: value: value != null) unit.environment
        );
        X-ReloadIfChanged = lib.optional unit.reloadIfChanged true;
        X-RestartIfChanged = lib.optional (!unit.restartIfChanged) false;
        X-StopIfChanged = lib.optional (!unit.stopIfChanged) false;
      }
      + render unit.serviceConfig;
  };

  concatAttrs = set: f: lib.concatLists (lib.mapAttrsToList f set);
  tmpfilesEntry.options = lib.genAttrs [ "mode" "user" "group" "argument" ] (_: option types.str "-");
  tmpfilesRules =
    cfg.tmpfiles.rules
    ++ concatAttrs cfg.tmpfiles.settings (
      _: paths:
      concatAttrs paths (
        path:
        lib.mapAttrsToList (
          type: entry: "${type} ${path} ${entry.mode} ${entry.user} ${entry.group} - ${entry.argument}"
        )
      )
    );
in
{
  options.systemd = {
    package = option types.package pkgs.systemd;
    packages = option (types.listOf types.package) [ ];
    generators = option (types.attrsOf types.path) { };
    services = units service;
    slices = units { };
    targets = units { };
    paths = units { options.pathConfig = section; };
    timers = units { options.timerConfig = section; };
    sockets = units {
      options.socketConfig = section;
      options.listenStreams = option (types.listOf types.str) [ ];
    };
    tmpfiles.rules = option (types.listOf types.str) [ ];
    tmpfiles.settings = option (types.attrsOf (
      types.attrsOf (types.attrsOf (types.submodule tmpfilesEntry))
    )) { };
  };

  config = {
    system.build.units = lib.listToAttrs (
      concatAttrs typeSections (
        type: typeSection:
        lib.mapAttrsToList (
          name: unit:
          lib.nameValuePair "${name}.${type}" {
            inherit (unit) overrideStrategy requiredBy wantedBy;
            text = lib.optionalString unit.enable (unitSection unit + typeSection unit);
          }
        ) cfg."${type}s"
      )
    );
    environment.etc."tmpfiles.d/00-nixos.conf".text = lib.concatStringsSep "\n" tmpfilesRules;
    environment.etc."systemd/system.conf.d/unit-path.conf" =
      mkIf (config.boot.extraSystemdUnitPaths != [ ])
        {
          text = "[Manager]\nManagerEnvironment=SYSTEMD_UNIT_PATH=${lib.concatStringsSep ":" config.boot.extraSystemdUnitPaths}:\n";
        };
    systemd.targets =
      lib.genAttrs [ "local-fs" "remote-fs" ] (_: {
        unitConfig.X-StopOnReconfiguration = true;
      })
      // {
        sysinit-reactivation.description = "Reactivate sysinit units";
      };
    systemd.services.dbus = {
      reloadIfChanged = true;
      restartTriggers = config.services.dbus.packages;
    };
    systemd.services."systemd-fsck@".path = [ pkgs.util-linux ] ++ config.system.fsPackages;
  };
}
