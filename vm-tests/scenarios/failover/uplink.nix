# Adds two uplink checks.
{
  defaults.services.hotspare.groups.default = {
    holdDown = "1s";
    uplinks = [
      {
        ping = "192.0.2.250";
        interval = "200ms";
        timeout = "150ms";
      }
      {
        tcp = "192.0.2.251:80";
        interval = "200ms";
        timeout = "150ms";
      }
    ];
  };
}
