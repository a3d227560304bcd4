# The parts of services/databases/mysql.nix that hotspare changes. This unit never runs.
{
  config,
  lib,
  option,
  pkgs,
  ...
}:
let
  inherit (lib) types;
in
{
  options.services.mysql = {
    enable = option types.bool false;
    package = lib.mkOption { type = types.package; };
    configFile = option types.path (pkgs.writeText "my.cnf" "[mysqld]\n");
    dataDir = option types.str "/var/lib/mysql";
    user = option types.str "mysql";
    group = option types.str "mysql";
  };
  config.systemd.services.mysql = lib.mkIf config.services.mysql.enable {
    wantedBy = [ "multi-user.target" ];
    script = "mysqld";
    postStart = "create databases";
  };
}
