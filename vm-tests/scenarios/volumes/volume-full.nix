# The cluster with a volume whose metadata is in a file of its own, and a file that the scenario changes.
{
  defaults.imports = [
    ../../nixos/volume.nix
    ../../nixos/editable.nix
  ];
  defaults.services.hotspare.groups.default = {
    holdDown = "2s";
    volumes.data.metadata = "/var/lib/hotspare-replicate/data.metadata";
  };
}
