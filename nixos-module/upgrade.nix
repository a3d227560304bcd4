# Refuses an upgrade that would endanger the cluster, and converts the stored state after any other.
{
  config,
  lib,
  options,
  pkgs,
  ...
}:
let
  cfg = config.services.hotspare;
  package = if cfg.enable then cfg.package else cfg.package.arbiter or cfg.package;
  tools = lib.makeBinPath [
    config.systemd.package
    pkgs.coreutils
    pkgs.gnugrep
  ];
in
{
  config = lib.mkIf (cfg.enable || cfg.arbiter.enable) (
    lib.mkMerge [
      {
        # This precedes a switch's daemon-reload, which runs the new generator. At boot the state may not be mounted
        # yet, so the service converts it.
        system.activationScripts.hotspare-migrate.text = ''
          [ ! -e /run/booted-system ] || ${lib.getExe' package "hotspare"} migrate-state
        '';
        systemd.services.hotspare-migrate = {
          overrideStrategy = "asDropin";
          wantedBy = [ "sysinit.target" ];
        };
      }
      (lib.optionalAttrs (options.system ? preSwitchChecks) {
        # The name orders it before the checks that run the new programs. It asks the installed ones.
        system.preSwitchChecks."00-hotspare-upgrade" = ''
          PATH=${tools}:/run/current-system/sw/bin ${pkgs.bash}/bin/bash ${../packaging/check-upgrade.sh}
        '';
      })
    ]
  );
}
