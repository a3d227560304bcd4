# The cluster, with a file that the scenario changes.
{
  defaults.imports = [ ../../nixos/editable.nix ];
}
