# Adds the file-backed volume and the writer service that driver/volumes.py expects.
{ config, ... }:
let
  lab = config.services.hotspare.package.override { withLab = true; };
  socket = "/run/hotspare-replicate/data.nbd";
in
{
  services.hotspare.groups.default = {
    services = [ "writer.service" ];
    volumes.data = {
      backing = "/var/lib/data.img";
      frontend = "socket";
    };
  };
  systemd.services.writer.serviceConfig = {
    ExecStartPre = "${lab}/bin/lab-volume find ${socket} /var/lib/acknowledged";
    ExecStart = "${lab}/bin/lab-volume write ${socket} /var/lib/acknowledged";
  };
}
