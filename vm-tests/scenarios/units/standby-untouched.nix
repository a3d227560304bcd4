# The cluster, where somebody else wants the service at boot, and a file that the scenario changes.
{
  defaults.imports = [ ../../nixos/editable.nix ];
  defaults.systemd.targets.multi-user.wants = [ "nginx.service" ];
}
