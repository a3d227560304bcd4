# Provides drivers and tools for volumes and shared disks, and creates replicas on blank devices.
#
# Mount points have no tmpfiles rule: systemd creates them, and a switch would apply the rule to the
# mounted file system and reset its owner.
{
  config,
  lib,
  options,
  pkgs,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (import ./topology.nix { inherit config lib; })
    concatLocalGroups
    converges
    host
    localVolumes
    disksOf
    fileSystemsOn
    ;

  # In a cluster that converges, hotspare-converge.service creates them.
  created = lib.filter (volume: volume.create && !converges) localVolumes;
  backingOf = volume: volume.backings.${host} or volume.backing;
  # Two nodes that disagree about importFrom wait for each other.
  sourceOf = group: if group.importFrom == null then lib.head group.candidates else group.importFrom;

  # A new replica is promoted only if its node alone is in sync. Otherwise no node could start the group again.
  checkAddition =
    volume:
    let
      inherit (volume) group name;
      source = sourceOf cfg.groups.${group};
      patterns = lib.escapeShellArg "volume \"${name}\"\nbacking \"${backingOf volume}\"";
      isSafe = ''input | any(.groups[]?; .name == "${group}" and (.copies | . - ["${source}"] != [] and any(.[], "${source}"; . == "${host}"))) | not'';
    in
    lib.optionalString (lib.length (lib.attrNames cfg.groups.${group}.volumes) > 1) ''
      if [ -e /etc/hotspare/cluster.kdl ] && ! ${pkgs.gnugrep}/bin/grep -qF ${patterns} /etc/hotspare/cluster.kdl &&
        ! (${lib.getExe' cfg.package "hotspare"} status --json || true) | ${pkgs.jq}/bin/jq -en ${lib.escapeShellArg isSafe} > /dev/null; then
        echo 'hotspare: cannot add volume ${name} to group ${group} unless only ${source} is in sync'
        echo 'Follow "Add another volume" in nixos.md.'
        exit 1
      fi
    '';

  createService =
    volume:
    let
      backing = backingOf volume;
      inherit (cfg.groups.${volume.group}) candidates;
      isFirst = host == sourceOf cfg.groups.${volume.group};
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
    systemd.services = lib.listToAttrs (map createService created);
    system = lib.optionalAttrs (options.system ? preSwitchChecks) {
      preSwitchChecks.hotspare-volumes = lib.concatMapStrings checkAddition created + "true";
    };
  };
}
