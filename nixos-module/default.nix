# The NixOS module. It writes the configuration and starts the daemons that this node needs. As on
# other distributions, hotspare-generator derives the units of each group from that configuration.
{
  imports = [
    ./options/cluster.nix
    ./options/host.nix
    ./options/monitoring.nix
    ./assertions.nix
    ./daemons.nix
    ./firewall.nix
    ./monitoring.nix
    ./ownership.nix
    ./replicas.nix
    ./search-path.nix
    ./storage.nix
    ./workloads.nix
  ];
}
