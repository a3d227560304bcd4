# Adds a volume, prepares the witness to become a candidate and makes the configuration writable.
{
  defaults.imports = [
    ../../nixos/volume.nix
    ../../nixos/editable.nix
  ];
  nodes.witness.services.nginx.enable = true;
  nodes.witness.services.hotspare.unrelatedUnits = [ "nginx.service" ];
}
