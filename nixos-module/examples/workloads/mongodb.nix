# MongoDB on a replicated volume. See docs/guides/mongodb.md.
{ config, lib, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "mongodb";
  services.hotspare.groups.default = {
    services = [ "mongodb.service" ];
    volumes.data = {
      backing = "/dev/vdb";
      create = true;
      mount.path = "/var/db/mongodb";
    };
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  nixpkgs.config.allowUnfreePredicate = package: lib.getName package == "mongodb";
  # Enable access control before you open port 27017 in the firewall.
  services.mongodb = {
    enable = isCandidate;
    bind_ip = "0.0.0.0";
  };
  systemd.tmpfiles.rules = lib.mkIf isCandidate [ "d /var/db/mongodb 0700 mongodb mongodb" ];
  users = lib.mkIf isCandidate {
    users.mongodb.uid = 400;
    groups.mongodb.gid = 400;
  };
}
