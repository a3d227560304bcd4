# Adds a volume and a register server for the linearizability check.
{
  defaults =
    { config, lib, ... }:
    let
      inherit (config.services.hotspare.package) lab;
    in
    {
      imports = [ ../../nixos/volume.nix ];
      services.hotspare.groups.default.services = lib.mkForce [
        "register.service"
        "nginx.service"
      ];
      systemd.services.register.serviceConfig = {
        Type = "notify";
        ExecStart = "${lab}/bin/lab-register serve /run/hotspare-replicate/data.nbd 7000";
        Restart = "on-failure";
        RestartSec = "100ms";
      };
    };
}
