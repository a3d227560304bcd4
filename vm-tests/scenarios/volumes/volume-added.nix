# Adds a volume and makes the configuration writable.
{
  defaults.imports = [
    ../../nixos/volume.nix
    ../../nixos/editable.nix
  ];
  defaults.services.hotspare.groups.default.holdDown = "1s";
}
