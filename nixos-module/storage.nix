# Provides drivers and tools for volumes and shared disks, and creates replicas on blank devices.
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
    host
    localVolumes
    disksOf
    fileSystemsOn
    ;

  createService =
    volume:
    let
      backing = volume.backings.${host} or volume.backing;
      inherit (cfg.groups.${volume.group}) candidates importFrom;
      # Two nodes that disagree about importFrom wait for each other.
      isFirst = host == (if importFrom == null then lib.head candidates else importFrom);
      arguments = [
        volume.name
        "--wait"
        "--if-blank"
      ]
      ++ lib.optional isFirst "--first"
      ++ lib.optional (
        isFirst && fileSystemsOn volume != [ ]
      ) "--format=${(lib.head (fileSystemsOn volume)).fsType}";
    in
    lib.nameValuePair "hotspare-create-${volume.name}" {
      description = "Create the replica of volume ${volume.name} on a blank device";
      wantedBy = [ "multi-user.target" ];
      # The command asks the voters and the other candidates whether the volume already holds data.
      wants = [ "network-online.target" ];
      after = [
        "network-online.target"
        "hotspare-leased.service"
      ];
      restartTriggers = candidates;
      unitConfig.RequiresMountsFor = [
        backing
      ]
      ++ lib.optional (volume.metadata != null) volume.metadata;
      serviceConfig = {
        Type = "notify";
        TimeoutStartSec = "infinity";
        RemainAfterExit = true;
        ExecStartPre = lib.optional (lib.hasPrefix "/dev/" backing) "udevadm wait --timeout=90 ${lib.escapeShellArg backing}";
        ExecStart = "${lib.getExe' cfg.package "hotspare-replicate"} create ${toString arguments}";
        # The daemon fails if it finds a blank replacement disk before this service has run.
        ExecStartPost = "systemctl start --no-block hotspare-replicate@${volume.name}.service";
      };
    };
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
    systemd.services = lib.listToAttrs (
      map createService (lib.filter (volume: volume.create) localVolumes)
    );
  };
}
