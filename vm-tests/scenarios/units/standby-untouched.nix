# Starts nginx from multi-user.target and makes the configuration writable.
{
  defaults.imports = [ ../../nixos/editable.nix ];
  defaults.systemd.targets.multi-user.wants = [ "nginx.service" ];
}
