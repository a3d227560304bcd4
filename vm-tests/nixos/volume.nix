# Adds the file-backed volume and the writer service that driver/volumes.py expects.
{ config, ... }:
let
  inherit (config.services.hotspare.package) lab;
  socket = "/run/hotspare-replicate/data.nbd";
in
{
  services.hotspare.groups.default = {
    # Only a node with the data can become primary, so the order of the boots does not matter.
    bootGrace = "10s";
    services = [ "writer.service" ];
    volumes.data = {
      backing = "/var/lib/data.img";
      frontend = "socket";
    };
  };
  systemd.services.writer.serviceConfig = {
    ExecStartPre = "${lab}/bin/lab-volume find ${socket} /var/log/acknowledged";
    ExecStart = "${lab}/bin/lab-volume write ${socket} /var/log/acknowledged";
  };
}
