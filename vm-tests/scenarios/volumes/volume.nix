# Adds a volume, and a lease that outlasts a stall of the host.
{
  defaults.imports = [ ../../nixos/volume.nix ];
  defaults.services.hotspare.groups.default.outageBudget = "4s";
}
