# Adds a standby service.
{
  defaults =
    { pkgs, ... }:
    {
      services.hotspare.groups.default.standbyServices = [ "keeper.service" ];
      systemd.services.keeper.serviceConfig.ExecStart = "${pkgs.coreutils}/bin/sleep infinity";
    };
}
