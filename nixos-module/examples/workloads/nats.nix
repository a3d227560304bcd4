# A NATS broker with persistent messages. See docs/guides/nats.md.
{ config, lib, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "nats";
  services.hotspare.groups.default = {
    services = [ "nats.service" ];
    probes = [ { tcp = "127.0.0.1:4222"; } ];
    volumes.data = {
      backing = "/dev/vdb";
      create = true;
      mount.path = "/var/lib/nats";
    };
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 4222 ];
  services.nats = {
    enable = isCandidate;
    jetstream = true;
    settings.jetstream.sync_interval = "always";
  };
  users = lib.mkIf isCandidate {
    users.nats.uid = 400;
    groups.nats.gid = 400;
  };
}
