# Prepares the databases that hotspare's adapters manage. Their configuration is in the store, so the adapters cannot edit it.
{
  config,
  lib,
  options,
  pkgs,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (config.services) mysql redis;
  inherit (import ./topology.nix { inherit config lib; }) concatLocalGroups;

  groupsWith =
    adapter:
    lib.optionals cfg.enable (
      concatLocalGroups (_: group: lib.optional (group.replica.adapter or null == adapter) group)
    );
  hasMariadb = groupsWith "mariadb" != [ ];

  links = lib.concatMap (
    group: lib.concatMap (name: cfg.nodes.${name}.links or [ ]) group.candidates
  ) (groupsWith "postgresql");
  rule =
    link:
    "host replication,postgres +hotspare ${link}/${
      if lib.hasInfix ":" link then "128" else "32"
    } scram-sha-256\n";

  valkeyUnits = map (group: group.replica.service) (groupsWith "valkey");
  requireAppendOnly = name: server: {
    assertion =
      lib.elem (if name == "" then "redis.service" else "redis-${name}.service") valkeyUnits
      -> server.appendOnly;
    message = ''
      hotspare's valkey adapter needs the append-only file.
      Set services.redis.servers."${name}".appendOnly. If the server has data, run `CONFIG SET appendonly yes` first.
    '';
  };
in
{
  services.postgresql = lib.mkIf (links != [ ]) {
    enableTCPIP = true;
    authentication = lib.mkBefore (lib.concatStrings (map rule links));
  };

  services.mysql.configFile = lib.mkIf hasMariadb (
    lib.mkDefault (
      pkgs.writeText "my.cnf" ''
        !include ${options.services.mysql.configFile.default}
        !includedir /etc/my.cnf.d
      ''
    )
  );
  systemd.tmpfiles.rules = lib.mkIf hasMariadb [ "d /etc/my.cnf.d 0755 root root -" ];

  assertions =
    lib.optional hasMariadb {
      assertion = mysql.ensureUsers ++ mysql.ensureDatabases ++ mysql.initialDatabases == [ ];
      message = ''
        services.mysql.ensureUsers, ensureDatabases and initialDatabases would write to hotspare's MariaDB standby.
        Remove them, and create databases and accounts with SQL on the primary.
      '';
    }
    ++ lib.optionals (valkeyUnits != [ ]) (lib.mapAttrsToList requireAppendOnly redis.servers);
}
