# RabbitMQ on a volume. See docs/guides/rabbitmq.md.
{ config, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "rabbitmq";
  services.hotspare.groups.default = {
    modules = [ "rabbitmq" ];
    exclude = [ "epmd" ]; # the port mapper has no state
    hostName = "alpha";
    volumes.data = {
      backing = "/dev/vdb";
      create = true;
    };
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 5672 ];
  services.rabbitmq = {
    enable = isCandidate;
    listenAddress = "0.0.0.0";
  };
}
