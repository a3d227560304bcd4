# Prepares the databases that hotspare's adapters manage. Their configuration is in the store, so the adapters cannot edit it.
{
  config,
  hotspareAnalysis,
  lib,
  options,
  pkgs,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (config.services) mysql postgresql redis;
  inherit (import ./util.nix lib) extendEach;
  inherit (import ./topology.nix { inherit config lib; }) concatLocalGroups host;

  groupsWith =
    adapter:
    lib.optionals cfg.enable (
      concatLocalGroups (_: group: lib.optional (group.replica.adapter or null == adapter) group)
    );
  hasMariadb = groupsWith "mariadb" != [ ];

  # NixOS creates databases and accounts after each start of the server, which is then read-only. cluster.nix lists
  # the setup service in the group instead, so that it runs after the promotion.
  manages = adapter: unit: lib.any (group: group.replica.service == unit) (groupsWith adapter);
  # A clone can contain the marker of a new database, and must not run the initial scripts again.
  forgetFirstStart =
    adapter: marker:
    lib.optionalString (lib.all (
      group:
      host != (if group.replica.first == null then lib.head group.candidates else group.replica.first)
    ) (groupsWith adapter)) "rm -f ${lib.escapeShellArg marker}";

  isAddress = link: builtins.match "[0-9.]+|.*:.*" link != null;
  links = lib.concatMap (
    group: lib.filter isAddress (lib.concatMap (name: cfg.nodes.${name}.links or [ ]) group.candidates)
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
  # The server is part of this target, so it would stop with a setup service that the target requires.
  options.systemd.targets = extendEach (
    { name, ... }: {
      config = lib.mkIf (name == "postgresql" && manages "postgresql" "postgresql.service") {
        requires = lib.mkForce [ "postgresql.service" ];
        wants = [ "postgresql-setup.service" ];
      };
    }
  );
  options.systemd.services = extendEach (
    { name, ... }: {
      preStart = lib.mkIf (name == "postgresql-setup" && manages "postgresql" "postgresql.service") (
        # backup_label.old identifies a clone even if `first` has changed since.
        ''
          ${forgetFirstStart "postgresql" "${postgresql.dataDir}/.first_startup"}
          [ ! -e "${postgresql.dataDir}/backup_label.old" ] || rm -f "${postgresql.dataDir}/.first_startup"
        ''
      );
    }
  );

  config = {
    systemd.services = lib.mkIf (manages "mariadb" "mysql.service" && mysql.enable) {
      mysql.postStart = lib.mkOverride 40 "";
      mysql-setup = {
        description = "MySQL Setup Scripts";
        after = [ "mysql.service" ];
        preStart = forgetFirstStart "mariadb" "${mysql.dataDir}/mysql_init";
        script = lib.mkMerge (
          builtins.catAttrs "postStart" (hotspareAnalysis.inventory.definitionsOf "mysql.service")
        );
        inherit (config.systemd.services.mysql) path;
        environment = removeAttrs config.systemd.services.mysql.environment [ "PATH" ];
        serviceConfig =
          lib.filterAttrs (
            key: _: builtins.match "Environment.*|.*Credential.*" key != null
          ) config.systemd.services.mysql.serviceConfig
          // {
            Type = "oneshot";
            RemainAfterExit = true;
            User = mysql.user;
            Group = mysql.group;
          };
      };
    };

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

    assertions = lib.optionals (valkeyUnits != [ ]) (
      lib.mapAttrsToList requireAppendOnly redis.servers
    );
  };
}
