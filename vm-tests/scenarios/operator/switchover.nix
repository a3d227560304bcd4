# Adds a standby service. nginx stops gracefully, so that only hotspare can end an open connection.
{
  defaults =
    { pkgs, ... }:
    {
      services.hotspare.groups.default.standbyServices = [ "keeper.service" ];
      systemd.services.keeper.serviceConfig.ExecStart = "${pkgs.coreutils}/bin/sleep infinity";
    };
  nodes.alpha.systemd.services.nginx.serviceConfig.KillSignal = "SIGQUIT";
  nodes.beta.systemd.services.nginx.serviceConfig.KillSignal = "SIGQUIT";
}
