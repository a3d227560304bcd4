# The instances of services/databases/redis.nix. These units never run.
{
  config,
  lib,
  option,
  ...
}:
{
  options.services.redis = {
    package = lib.mkOption { type = lib.types.package; };
    servers = option (lib.types.attrsOf (
      lib.types.submodule {
        options = lib.genAttrs [ "appendOnly" "bind" "enable" "port" "requirePassFile" ] (
          _: option lib.types.anything false
        );
      }
    )) { };
  };
  config.systemd.services = lib.mapAttrs' (
    name: _:
    lib.nameValuePair "redis-${name}" {
      wantedBy = [ "multi-user.target" ];
      script = "redis-server";
      serviceConfig.StateDirectory = "redis-${name}";
    }
  ) (lib.filterAttrs (_: server: server.enable) config.services.redis.servers);
}
