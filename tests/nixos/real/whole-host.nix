# Describes a host of real nixpkgs for vm-tests/driver/machines/nixos_hosts.py, which boots it in a container.
nixpkgs: module: name:
let
  container = { lib, pkgs, ... }: {
    networking.hostName = lib.mkForce name;
    boot.isContainer = true;
    networking.useHostResolvConf = false;
    # The container provides /usr, /bin and the special file systems.
    system.activationScripts = lib.genAttrs [ "binsh" "specialfs" "usrbinenv" ] (_: lib.mkForce "");
    environment.stub-ld.enable = false;
    environment.ldso = "/usr/lib/${pkgs.stdenv.hostPlatform.system}-gnu/${baseNameOf pkgs.stdenv.cc.bintools.dynamicLinker}";
    # The test machines have no programs for these features.
    networking.modemmanager.enable = false;
    networking.wireless.enable = lib.mkForce false;
    nix.enable = false;
    security.enableWrappers = false;
    security.polkit.enable = lib.mkForce false;
    services.dbus.implementation = "dbus";
    services.resolved.enable = false;
    systemd.oomd.enable = false;
  };
  inherit (import ./evaluate.nix nixpkgs) host;
  inherit
    (host [
      container
      module
    ])
    config
    pkgs
    ;
  inherit (pkgs) lib;

  description = {
    inherit name;
    messages =
      map (it: it.message) (lib.filter (it: !it.assertion) config.assertions) ++ config.warnings;
    activation = config.system.activationScripts.script;
    preSwitchChecks = config.system.preSwitchChecksScript;
    etc = config.system.build.etc;
    etcEntries = map (it: {
      inherit (it)
        target
        mode
        user
        group
        ;
      source = "${it.source}";
    }) (lib.filter (it: it.enable) (lib.attrValues config.environment.etc));
    path = config.system.path;
    inherit (config.environment) systemPackages;
    inherit (config.systemd) generators;
    systemd = config.systemd.package;
    systemdPackages = config.systemd.packages;
    dbusPackages = config.services.dbus.packages;
    tmpfilesPackages = config.systemd.tmpfiles.packages;
    units = lib.mapAttrs (_: unit: {
      inherit (unit)
        aliases
        enable
        overrideStrategy
        requiredBy
        text
        upheldBy
        wantedBy
        ;
    }) config.systemd.units;
  };
in
(pkgs.writeText "host-${name}" (builtins.toJSON description)).drvPath
