# Adds a volume with external metadata and makes the configuration writable.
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
