# Scheduled jobs that run on one node. See docs/guides/timer.md.
{ lib, pkgs, ... }:
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "timer";
  services.hotspare.groups.default = {
    services = [
      "poll.timer"
      "report.timer"
    ];
    uplinks = [
      {
        tcp = "192.0.2.4:80";
        interval = "1s";
      }
    ];
  };

  systemd.timers.poll.timerConfig.OnCalendar = "minutely";
  systemd.timers.report.timerConfig = {
    OnCalendar = "daily";
    Persistent = true;
  };
  systemd.services = lib.genAttrs [ "poll" "report" ] (job: {
    serviceConfig.Type = "oneshot";
    serviceConfig.ExecStart = "${pkgs.curl}/bin/curl -fsS http://192.0.2.4/?job=${job}";
  });
}
