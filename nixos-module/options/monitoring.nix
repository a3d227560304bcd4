# Options for notifications, metrics, health checks and scheduled drills.
{ lib, ... }:
let
  inherit (lib) mkOption types;
  inherit (import ./types.nix lib)
    attrsOf
    defaultsTo
    defaultsToText
    example
    flag
    listOf
    optional
    ;
  events = [
    "moved"
    "down"
    "degraded"
    "back"
  ];
in
{
  options.services.hotspare = {
    notify = {
      script = example ''curl -fsS --data-raw "$HOTSPARE_TEXT" https://ntfy.example.org/cluster'' (
        optional types.lines "Shell script that runs as the user `hotspare` for each event. It receives `HOTSPARE_EVENT`, `HOTSPARE_CLUSTER`, `HOTSPARE_GROUP`, `HOTSPARE_NODE`, `HOTSPARE_FROM` and `HOTSPARE_TEXT`. Set it on every node."
      );
      services = example [ "page.service" ] (
        listOf (types.strMatching "[a-zA-Z0-9:_.-]+[.]service") "Services to start for each event. They receive the same environment variables as the script."
      );
      events = mkOption {
        type = types.nonEmptyListOf (types.enum events);
        default = events;
        description = "Events that trigger a notification.";
      };
    };
    metrics = {
      enable = lib.mkEnableOption "the Prometheus endpoint";
      listenAddress = defaultsToText "all addresses" types.str "IP address to listen on.";
      port = mkOption {
        type = types.port;
        default = 7390;
        description = "TCP port of the endpoint.";
      };
      openFirewall = flag "Whether to open the endpoint's port in the firewall.";
    };
    healthChecks = example { raid = "! grep -F '(F)' /proc/mdstat || exit 2"; } (
      attrsOf types.lines "Additional host health checks, as shell scripts that run as the user `hotspare`. Exit status 0 means healthy, 1 is a warning and 2 is critical. The first line of output is the message."
    );
    footprint.enable = lib.mkEnableOption "the monitor of configuration drift and unreplicated data even if no group has `footprint = \"enforce\"`, which is the default";
    drill = {
      enable = lib.mkEnableOption "a scheduled switchover drill. Enable it on one node only";
      startAt =
        defaultsTo "Tue *-*-01..07 10:00" types.str
          "Schedule in the format of {manpage}`systemd.time(7)`. The default is 10:00 on the first Tuesday of each month.";
    };
  };
}
