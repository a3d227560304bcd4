# Models services/web-servers/nginx: an unprivileged foreground process whose directories systemd creates.
{
  config,
  lib,
  option,
  pkgs,
  ...
}:
let
  inherit (lib) types;
  cfg = config.services.nginx;
  concatAttrs = set: f: lib.concatStrings (lib.mapAttrsToList f set);

  location.options = {
    extraConfig = option types.lines "";
    return = option (types.nullOr types.str) null;
  };
  virtualHost.options = {
    default = option types.bool false;
    locations = option (types.attrsOf (types.submodule location)) { };
  };

  locationBlock =
    path:
    { extraConfig, return }:
    "location ${path} { ${extraConfig} ${lib.optionalString (return != null) "return ${return};"} }\n";
  serverBlock =
    name: host:
    "server { listen 80; listen [::]:80; server_name ${name};\n${concatAttrs host.locations locationBlock}}\n";
  configFile = pkgs.writeText "nginx.conf" ''
    pid /run/nginx/nginx.pid;
    error_log stderr;
    daemon off;
    events {}
    http {
      ${lib.concatMapStrings (kind: "${kind}_temp_path /tmp/nginx_${kind};\n") [
        "client_body"
        "fastcgi"
        "proxy"
        "scgi"
        "uwsgi"
      ]}
      ${concatAttrs cfg.virtualHosts serverBlock}${cfg.appendHttpConfig}
    }
  '';
  command = "${pkgs.nginx}/bin/nginx -c '${configFile}'";
in
{
  options.services.nginx = {
    enable = option types.bool false;
    appendHttpConfig = option types.lines "";
    virtualHosts = option (types.attrsOf (types.submodule virtualHost)) { localhost = { }; };
  };

  config = lib.mkIf cfg.enable {
    users.users.nginx = {
      uid = 60;
      group = "nginx";
    };
    users.groups.nginx.gid = 60;
    systemd.services.nginx = {
      wantedBy = [ "multi-user.target" ];
      after = [ "network.target" ];
      stopIfChanged = false;
      preStart = "${command} -t";
      unitConfig.StartLimitIntervalSec = 60;
      serviceConfig = {
        ExecStart = command;
        ExecReload = [
          "${command} -t"
          "${pkgs.procps}/bin/kill -HUP $MAINPID"
        ];
        Restart = "always";
        RestartSec = "10s";
        User = "nginx";
        Group = "nginx";
        RuntimeDirectory = "nginx";
        CacheDirectory = "nginx";
        LogsDirectory = "nginx";
        AmbientCapabilities = "CAP_NET_BIND_SERVICE";
        CapabilityBoundingSet = "CAP_NET_BIND_SERVICE";
        NoNewPrivileges = true;
        PrivateTmp = true;
        ProtectSystem = "strict";
      };
    };
  };
}
