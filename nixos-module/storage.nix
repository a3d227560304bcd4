# Provides drivers and tools for volumes and shared disks.
#
# Mount points have no tmpfiles rule: systemd creates them, and a switch would apply the rule to the
# mounted file system and reset its owner.
{
  config,
  lib,
  pkgs,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (import ./topology.nix { inherit config lib; })
    concatLocalGroups
    localVolumes
    disksOf
    fileSystemsOn
    ;
in
{
  config = lib.mkIf cfg.enable {
    boot.kernelModules = lib.optionals (localVolumes != [ ]) [
      "nbd"
      "ublk_drv"
    ];
    boot.supportedFilesystems = lib.unique (
      map (mount: mount.fsType) (lib.concatMap fileSystemsOn (concatLocalGroups (_: disksOf)))
    );
    environment.systemPackages = lib.optional (lib.any (
      volume: volume.luks.keyFile != null
    ) localVolumes) pkgs.cryptsetup;
  };
}
