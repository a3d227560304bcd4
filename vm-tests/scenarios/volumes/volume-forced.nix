# Adds a volume and a second group, and makes the configuration writable.
{
  defaults.imports = [
    ../../nixos/volume.nix
    ../../nixos/editable.nix
  ];
  defaults.services.hotspare.groups.default.holdDown = "2s";
  defaults.services.hotspare.groups.other = {
    candidates = [
      "beta"
      "alpha"
    ];
    outageBudget = "4s";
    services = [ "other.service" ];
  };
  defaults.systemd.services.other.script = "exec sleep infinity";
}
