# Models services/databases/postgresql.nix: a target that requires the server and a setup service.
{
  config,
  lib,
  option,
  pkgs,
  ...
}:
let
  inherit (lib) types;
  cfg = config.services.postgresql;
  inherit (cfg) dataDir;
  account = {
    User = "postgres";
    Group = "postgres";
  };
  configFile = pkgs.writeText "postgresql.conf" (
    lib.concatStrings (lib.mapAttrsToList (key: value: "${key} = '${toString value}'\n") cfg.settings)
  );
in
{
  options.services.postgresql = {
    enable = option types.bool false;
    dataDir = option types.str "/var/lib/postgresql/17";
    enableTCPIP = option types.bool false;
    authentication = option types.lines "";
    settings = option (types.attrsOf (types.either types.int types.str)) { };
  };

  config = lib.mkIf cfg.enable {
    services.postgresql.settings = {
      hba_file = "${pkgs.writeText "pg_hba.conf" "${cfg.authentication}\nlocal all all peer\n"}";
      listen_addresses = if cfg.enableTCPIP then "*" else "localhost";
    };
    environment.systemPackages = [ pkgs.postgresql ];
    users.users.postgres = {
      uid = 71;
      group = "postgres";
    };
    users.groups.postgres.gid = 71;

    systemd.targets.postgresql = {
      wantedBy = [ "multi-user.target" ];
      requires = [
        "postgresql.service"
        "postgresql-setup.service"
      ];
    };
    systemd.services.postgresql = {
      after = [ "network.target" ];
      wants = [ "postgresql.target" ];
      partOf = [ "postgresql.target" ];
      path = [ pkgs.postgresql ];
      environment.PGDATA = dataDir;
      unitConfig.RequiresMountsFor = dataDir;
      preStart = ''
        [ -e "$PGDATA/PG_VERSION" ] || initdb -U postgres
        ln -sf ${configFile} "$PGDATA/postgresql.conf"
      '';
      serviceConfig = account // {
        Type = "notify";
        ExecStart = "${pkgs.postgresql}/bin/postgres";
        Restart = "always";
        KillMode = "mixed";
        KillSignal = "SIGINT";
        TimeoutSec = 120;
        RuntimeDirectory = "postgresql";
        StateDirectory = "postgresql postgresql/17";
        StateDirectoryMode = "0750";
        PrivateTmp = true;
        ProtectSystem = "strict";
      };
    };
    systemd.services.postgresql-setup = {
      requires = [ "postgresql.service" ];
      after = [ "postgresql.service" ];
      path = [ pkgs.postgresql ];
      script = ''
        until psql -c 'select 1' &> /dev/null; do
          systemctl is-active --quiet postgresql.service
          sleep 0.1
        done
      '';
      serviceConfig = account // {
        Type = "oneshot";
        RemainAfterExit = true;
      };
    };
  };
}
