# Models the units of services/backup/restic.nix, whose commands do not name the paths. Evaluated only.
{
  config,
  lib,
  option,
  ...
}:
let
  inherit (lib) types;
  strings = option (types.listOf types.str) [ ];
  forEachJob =
    unit:
    lib.mapAttrs' (
      name: _: lib.nameValuePair "restic-backups-${name}" unit
    ) config.services.restic.backups;
in
{
  _file = "${toString ./.}/backup/restic.nix";
  options.services.restic.backups = option (types.attrsOf (
    types.submodule {
      options = lib.genAttrs [ "exclude" "extraBackupArgs" "paths" ] (_: strings);
    }
  )) { };
  config.systemd.services = forEachJob {
    serviceConfig = {
      Type = "oneshot";
      ExecStart = "restic backup";
    };
  };
  config.systemd.timers = forEachJob { wantedBy = [ "timers.target" ]; };
}
