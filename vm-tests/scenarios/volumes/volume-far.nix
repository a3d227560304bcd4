# The cluster with a volume that the third node gets a copy of, and a file that the scenario changes.
{
  defaults.imports = [
    ../../nixos/volume.nix
    ../../nixos/editable.nix
  ];
  defaults.services.hotspare.groups.default.holdDown = "2s";
  nodes.witness.services.nginx.enable = true;
}
