# Makes nginx highly available on alpha and beta. The witness only votes. All nodes import this file.
{ config, lib, ... }:
let
  node = name: address: {
    key = lib.fileContents ./keys/${name}.pub;
    links = [ address ];
  };
in
{
  networking.firewall.allowedTCPPorts = [ 80 ];
  services.nginx.enable = lib.mkIf config.services.hotspare.isCandidate true;

  services.hotspare = {
    enable = true;
    openFirewall = true;
    cluster = "demo";
    # With agenix or sops-nix, name this node's decrypted key:
    # keyFile = config.age.secrets.hotspare.path;

    # The host name and the static address of each machine.
    nodes = lib.mapAttrs node {
      alpha = "192.0.2.1";
      beta = "192.0.2.2";
      witness = "192.0.2.4";
    };

    groups.default = {
      # The nodes that can run the service, in order of preference.
      candidates = [
        "alpha"
        "beta"
      ];
      services = [ "nginx.service" ];
      # An unused address for clients, and the interface that `ip -brief address` shows.
      addresses = [
        {
          address = "192.0.2.100/24";
          interface = "eth1";
        }
      ];
    };
  };
}
