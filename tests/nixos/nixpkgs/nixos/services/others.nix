# The options, unit names and accounts of the remaining services in the workload examples. These units never run.
{
  config,
  lib,
  option,
  pkgs,
  ...
}:
let
  inherit (lib) mkIf types;
  inherit (config) services;
  enable = option types.bool false;
  settings = option (types.attrsOf types.anything) { };
  list = option (types.listOf types.anything) [ ];
  redisServer.options = {
    inherit enable;
    appendOnly = enable;
    bind = option (types.nullOr types.str) "127.0.0.1";
    port = option types.port 0;
    requirePassFile = option (types.nullOr types.path) null;
  };

  service = name: user: id: {
    systemd.services.${name} = {
      wantedBy = [ "multi-user.target" ];
      serviceConfig = {
        ExecStart = name;
        User = user;
      };
    };
    users.users.${user} = {
      isSystemUser = true;
      group = user;
      uid = lib.mkDefault id;
    };
    users.groups.${user}.gid = lib.mkDefault id;
  };
in
{
  options = {
    boot.kernel.sysctl = settings;
    networking.nat = {
      inherit enable;
      internalInterfaces = option (types.listOf types.str) [ ];
      externalInterface = option (types.nullOr types.str) null;
      externalIP = option (types.nullOr types.str) null;
    };
    networking.resolvconf.useLocalResolver = enable;
    services.bind = { inherit enable; };
    services.haproxy = {
      inherit enable;
      config = option types.lines "";
    };
    services.mongodb = {
      inherit enable;
      bind_ip = option types.str "127.0.0.1";
    };
    services.mysql = {
      inherit enable;
      package = lib.mkOption { type = types.package; };
      configFile = option types.path (pkgs.writeText "my.cnf" "[mysqld]\n");
      ensureDatabases = list;
      ensureUsers = list;
      initialDatabases = list;
    };
    services.redis = {
      package = lib.mkOption { type = types.package; };
      servers = option (types.attrsOf (types.submodule redisServer)) { };
    };
    services.nats = {
      inherit enable settings;
      jetstream = enable;
    };
    services.nfs = {
      inherit settings;
      server = {
        inherit enable;
        exports = option types.lines "";
      };
    };
    services.samba = { inherit enable settings; };
    virtualisation.docker = { inherit enable; };
  };

  config = lib.mkMerge [
    (mkIf services.bind.enable (service "bind" "named" null))
    (mkIf services.haproxy.enable (service "haproxy" "haproxy" null))
    (mkIf services.mongodb.enable (service "mongodb" "mongodb" null))
    (mkIf services.mysql.enable (service "mysql" "mysql" 84))
    {
      systemd.services = lib.mapAttrs' (
        name: _: lib.nameValuePair "redis-${name}" { serviceConfig.ExecStart = "redis-server"; }
      ) (lib.filterAttrs (_: server: server.enable) services.redis.servers);
    }
    (mkIf services.nats.enable (service "nats" "nats" null))
    (mkIf services.samba.enable {
      systemd.targets.samba = {
        wantedBy = [ "multi-user.target" ];
        wants = [ "network-online.target" ];
      };
      systemd.services.samba-smbd.wantedBy = [ "samba.target" ];
    })
  ];
}
