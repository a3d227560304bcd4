# Models system.build.toplevel: /etc, the system path, activation and switch-to-configuration.
{
  config,
  evaluateSpecialisation,
  lib,
  option,
  pkgs,
  ...
}:
let
  inherit (lib) types;
  packages = option (types.listOf types.package) [ ];
  strings = option (types.listOf types.str) [ ];
  attrsOfModule = module: option (types.attrsOf (types.submodule module)) { };

  etcEntry = { name, config, ... }: {
    options = {
      text = option (types.nullOr types.lines) null;
      source = lib.mkOption { type = types.path; };
      mode = option types.str "symlink";
    };
    config.source = lib.mkIf (config.text != null) (
      pkgs.writeText "etc-${baseNameOf name}" config.text
    );
  };

  failedAssertions = map (entry: entry.message) (
    lib.filter (entry: !entry.assertion) config.assertions
  );
  commands =
    set: f:
    lib.concatStrings (lib.mapAttrsToList (name: value: lib.escapeShellArgs (f name value) + "\n") set);

  toplevel =
    pkgs.runCommand "nixos-system-${config.networking.hostName}"
      {
        inherit (config.environment) systemPackages;
        inherit (config.system.build) afterEtc createUsers;
        docOutputs = builtins.catAttrs "doc" config.environment.systemPackages;
        systemd = config.systemd.package;
        systemdPackages = config.systemd.packages;
        dbusPackages = config.services.dbus.packages;
        udevPackages = config.services.udev.packages;
        preSwitchChecks = lib.concatMapStrings (check: "(\n${check}\n) >&2 || exit 1\n") (
          lib.attrValues config.system.preSwitchChecks
        );
      }
      ''
        source ${./assemble.sh}
        ${commands config.system.build.units (
          name: unit: [
            "add_unit"
            name
            unit.overrideStrategy
            (toString unit.wantedBy)
            (toString unit.requiredBy)
            (if unit.text == "" then "" else "${pkgs.writeText "unit" unit.text}")
          ]
        )}
        ${commands config.systemd.generators (
          name: source: [
            "link"
            source
            "etc/systemd/system-generators/${name}"
          ]
        )}
        ${commands config.environment.etc (
          name: entry: [
            "add_etc"
            name
            "${entry.source}"
            entry.mode
          ]
        )}
        ${commands config.specialisation (
          name: { configuration }: [
            "link"
            (evaluateSpecialisation configuration).config.system.build.toplevel
            "specialisation/${name}"
          ]
        )}
        create_links
        install ${./activate.sh} $out/activate
        install ${./init.sh} $out/init
        ${lib.optionalString config.system.switch.enable "install -D ${./switch.py} $out/bin/switch-to-configuration"}
      '';
in
{
  options = {
    assertions = option (types.listOf types.unspecified) [ ];
    warnings = strings;
    boot.extraSystemdUnitPaths = strings;
    boot.kernelModules = strings;
    boot.supportedFilesystems = strings;
    environment.etc = attrsOfModule etcEntry;
    environment.systemPackages = packages;
    fileSystems = attrsOfModule (
      { name, ... }: {
        options.mountPoint = option types.str name;
        options.device = option types.str "";
        options.fsType = option types.str "auto";
        options.options = strings;
      }
    );
    nixpkgs.hostPlatform = lib.mkOption { type = types.str; };
    services.dbus.packages = packages;
    services.udev.packages = packages;
    specialisation = attrsOfModule { options.configuration = option types.deferredModule { }; };
    system.activationScripts = attrsOfModule {
      options.deps = strings;
      options.text = option types.lines "";
    };
    system.build = option (types.lazyAttrsOf types.raw) { };
    system.etc.overlay = lib.genAttrs [ "enable" "mutable" ] (
      name: option types.bool (name == "mutable")
    ); # evaluated only
    system.fsPackages = packages;
    system.preSwitchChecks = option (types.attrsOf types.str) { };
    system.stateVersion = option types.str "26.05";
    system.switch.enable = option types.bool true;
  };

  config = {
    system.fsPackages = lib.optional (lib.elem "ext4" config.boot.supportedFilesystems) pkgs.e2fsprogs;
    environment.systemPackages =
      config.system.fsPackages
      ++ (with pkgs; [
        bash
        corePackages
        coreutils
        curl
        findutils
        gnugrep
        gnused
        iproute2
        kmod
        procps
        systemd
        util-linux
      ]);
    system.build.toplevel =
      if failedAssertions == [ ] then
        toplevel
      else
        throw "Failed assertions:\n${lib.concatStringsSep "\n" failedAssertions}";
  };
}
