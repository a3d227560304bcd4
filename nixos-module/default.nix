# The NixOS module. It writes the configuration and starts the daemons that this node needs. As on
# other distributions, hotspare-generator derives the units of each group from that configuration.
{
  imports = [
    ./options/cluster.nix
    ./options/host.nix
    ./options/monitoring.nix
    ./analysis
    ./assertions.nix
    ./backups.nix
    ./containers.nix
    ./coverage.nix
    ./daemons.nix
    ./firewall.nix
    ./locations.nix
    ./members.nix
    ./monitoring.nix
    ./ownership.nix
    ./per-host.nix
    ./persistence.nix
    ./placement.nix
    ./removal.nix
    ./replicas.nix
    ./resolver.nix
    ./search-path.nix
    ./state.nix
    ./storage.nix
    ./upgrade.nix
    ./vpn.nix
    ./workloads.nix
  ];
}
