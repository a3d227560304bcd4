# Lists the state that must survive a reboot, and mounts it early on a machine that erases its root file system.
{
  config,
  lib,
  pkgs,
  ...
}:
let
  cfg = config.services.hotspare;

  mounts =
    config.systemd.mounts or [ ]
    ++ lib.mapAttrsToList (_: it: {
      what = it.device;
      where = it.mountPoint;
      options = it.options or [ ];
    }) config.fileSystems;
  optionsOf = mount: (import ./util.nix lib).splitOn "[ ,]" mount.options;
  binds = lib.filter (
    mount: lib.elem mount.where cfg.persistence.directories && lib.elem "bind" (optionsOf mount)
  ) mounts;
  mountNow = { what, where, ... }: ''
    if [ -d ${lib.escapeShellArg what} ] && ! ${pkgs.util-linux}/bin/mountpoint -q ${where}; then
      ${pkgs.util-linux}/bin/mount --mkdir --bind ${lib.escapeShellArg what} ${where}
    fi
  '';
in
{
  # impermanence rejects duplicates and asks for /var/lib/nixos itself, so that directory is not listed.
  services.hotspare.persistence = {
    directories = [
      "/etc/systemd/system.control"
      "/var/lib/hotspare"
      "/var/lib/hotspare-arbiter"
      "/var/lib/hotspare-footprint"
      "/var/lib/hotspare-gate"
      "/var/lib/hotspare-keep"
      "/var/lib/hotspare-replicate"
      "/var/lib/hotspare-volumes"
    ];
    files = lib.filter (file: lib.hasPrefix "/etc/hotspare/" (toString file)) (
      lib.unique (
        [
          cfg.keyFile
          cfg.secretFile
        ]
        ++ map (volume: volume.luks.keyFile) (import ./topology.nix { inherit config lib; }).localVolumes
      )
    );
  };

  # systemd runs generators and loads drop-ins before it mounts anything, but after the activation. This does not
  # depend on `enable`, because the drop-ins must block a group's former units in a generation without hotspare.
  system.activationScripts.hotspare-persistence = lib.mkIf (binds != [ ]) {
    deps = [
      "etc"
      "specialfs"
    ];
    text = lib.concatMapStrings mountNow binds;
  };
}
