# Implements notifications, metrics, health checks and scheduled drills.
{
  config,
  lib,
  pkgs,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (cfg) drill metrics notify;
  inherit (lib) mkIf;
  inherit (import ./topology.nix { inherit config lib; }) localGroups;

  environment.ON = lib.concatStringsSep "," notify.events;
  notifiedServices = map (lib.removeSuffix ".service") notify.services;

  maskUnlessWanted = { config, ... }: { enable = lib.mkDefault (config.wantedBy != [ ]); };

  listenHost =
    if metrics.listenAddress == null then
      ""
    else if lib.hasInfix ":" metrics.listenAddress then
      "[${metrics.listenAddress}]:"
    else
      "${metrics.listenAddress}:";
in
{
  config = lib.mkMerge [
    (mkIf (cfg.enable || cfg.arbiter.enable) {
      environment.etc = lib.mapAttrs' (
        name: script:
        lib.nameValuePair "hotspare/health.d/${name}" {
          source = pkgs.writeShellScript "hotspare-health-check" script;
        }
      ) cfg.healthChecks;
    })

    (mkIf (cfg.enable && notify.script != null) {
      environment.etc."hotspare/notify".source = pkgs.writeShellScript "hotspare-notify" notify.script;
      systemd.services.hotspare-notify = {
        inherit environment;
        wantedBy = [ "multi-user.target" ];
      };
    })

    (mkIf cfg.enable {
      systemd.services = lib.mkMerge (
        map (name: {
          ${name}.serviceConfig.EnvironmentFile = [ "-/run/hotspare-notify-${name}/event.env" ];
          "hotspare-notify@${name}" = {
            inherit environment;
            overrideStrategy = "asDropin";
            wantedBy = [ "multi-user.target" ];
          };
        }) notifiedServices
      );
    })

    # A switch keeps a packaged unit running after its option is turned off, because its file still exists.
    (mkIf cfg.enable {
      systemd.services."hotspare-notify@".unitConfig.ConditionPathIsSymbolicLink =
        "/etc/systemd/system/multi-user.target.wants/%n";
      systemd.sockets.hotspare-metrics = maskUnlessWanted;
      systemd.timers.hotspare-drill = maskUnlessWanted;
    })

    (mkIf (cfg.enable && metrics.enable) {
      systemd.sockets.hotspare-metrics = {
        wantedBy = [ "sockets.target" ];
        listenStreams = [
          ""
          "${listenHost}${toString metrics.port}"
        ];
        # Sockets are bound before the network is configured.
        socketConfig.FreeBind = true;
      };
      # A switch does not restart a socket unit that has changed.
      systemd.services.hotspare-metrics-rebind = {
        description = "Rebind the hotspare metrics socket after a change";
        wantedBy = [ "multi-user.target" ];
        restartTriggers = config.systemd.sockets.hotspare-metrics.listenStreams;
        serviceConfig = {
          Type = "oneshot";
          RemainAfterExit = true;
          ExecStart = "systemctl try-restart hotspare-metrics.socket";
        };
      };
      networking.firewall.allowedTCPPorts = lib.optional metrics.openFirewall metrics.port;
    })

    (mkIf cfg.enable {
      systemd.services.hotspare-footprint =
        let
          isEnforced = lib.any (
            group:
            group.footprint == "enforce"
            || group.footprint == null && group.modules ++ group.services != [ ]
            || group.syncPaths != [ ]
          ) (lib.attrValues localGroups);
          isWanted = cfg.footprint.enable || isEnforced;
        in
        {
          # With configFile, only the generator knows whether a group needs it.
          enable = isWanted || cfg.configFile != null;
          wantedBy = lib.optional isWanted "multi-user.target";
        };
    })

    (mkIf (cfg.enable && drill.enable) {
      systemd.timers.hotspare-drill = {
        wantedBy = [ "timers.target" ];
        timerConfig.OnCalendar = mkIf (drill.startAt != null) [
          ""
          drill.startAt
        ];
      };
    })
  ];
}
