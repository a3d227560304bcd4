# The cluster with a volume.
{
  defaults.imports = [ ../../nixos/volume.nix ];
}
