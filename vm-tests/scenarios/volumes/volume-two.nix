# Adds two volumes to one group and makes the configuration writable.
{
  defaults =
    { config, ... }:
    let
      inherit (config.services.hotspare.package) lab;
      socket = "/run/hotspare-replicate/log.nbd";
    in
    {
      imports = [
        ../../nixos/volume.nix
        ../../nixos/editable.nix
      ];
      services.hotspare.groups.default = {
        holdDown = "1s";
        services = [ "log-writer.service" ];
        volumes.log = {
          backing = "/var/lib/log.img";
          frontend = "socket";
        };
      };
      systemd.services.log-writer.serviceConfig = {
        ExecStartPre = "${lab}/bin/lab-volume find ${socket} /var/log/acknowledged.log";
        ExecStart = "${lab}/bin/lab-volume write ${socket} /var/log/acknowledged.log";
      };
    };
}
