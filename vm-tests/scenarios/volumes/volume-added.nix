# The cluster with a volume, and a file that the scenario changes.
{
  defaults.imports = [
    ../../nixos/volume.nix
    ../../nixos/editable.nix
  ];
  defaults.services.hotspare.groups.default.holdDown = "1s";
}
