# Adds a volume.
{
  defaults.imports = [ ../../nixos/volume.nix ];
}
