# Undoes hotspare's changes to a host that switches to, or boots, a generation without hotspare.
#
# Such a generation has none of our units. These two are therefore linked into a unit directory that NixOS does not
# manage. They are skipped while the generator is installed, and remove themselves after they have run.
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
    localGroups
    localVolumes
    usesOptions
    ;

  replicas = concatLocalGroups (
    _: group: lib.optional (group.replica.adapter or null != null) group.replica.service
  );
  mysqlDropIn = "/run/systemd/system/mysql.service.d/zz-hotspare-release.conf";
  # The adapter removes this file once it has applied the received logs.
  mysqlMarker = lib.escapeShellArg (
    lib.optionalString (
      lib.elem "mysql.service" replicas && config.services.mysql.enable
    ) "${config.services.mysql.dataDir}/hotspare.origin"
  );
  overrideMysql = format: ''
    mkdir -p ${dirOf mysqlDropIn}
    printf ${format} > ${mysqlDropIn}
    systemctl daemon-reload
  '';
  unitFile =
    name: directives: script:
    pkgs.writeText "${name}.service" ''
      [Unit]
      ConditionPathExists=!/etc/systemd/system-generators/hotspare-generator
      StartLimitIntervalSec=0
      ${directives}
      [Service]
      Type=oneshot
      Environment=PATH=${
        lib.makeBinPath [
          cfg.package
          config.systemd.package
          pkgs.coreutils
        ]
      }
      ExecStart=${pkgs.writeShellScript name "set -eu\n${script}"}
    '';

  unprotect =
    unitFile "hotspare-unprotect"
      ''
        Description=Make the former mount points of hotspare writable
        DefaultDependencies=no
        After=local-fs.target
        Before=sysinit.target sysinit-reactivation.target systemd-tmpfiles-setup.service systemd-tmpfiles-resetup.service
      ''
      ''
        systemctl stop --no-block cluster-{check-,follow,uplink-}'*.service' cluster-{take,yield}'*.path'
        # Clients must not write before hotspare-release has applied the received logs.
        if [ -e ${mysqlMarker} ]; then
          ${overrideMysql "'[Unit]\\nConditionPathExists=|!%s\\nConditionPathExists=|/etc/systemd/system-generators/hotspare-generator\\n' ${mysqlMarker}"}
        fi
        for block in ${directory}/*.d/50-hotspare-removed.conf; do
          [ ! -e "$block" ] || echo "<4>$block blocks a unit that may run on another node"
        done
        # A late run would protect the mount points again.
        systemctl stop 'hotspare-reconcile.service*'
        hotspare-gate all --act unprotect
        for link in /var/lib/hotspare-gate/protected/*; do
          [ ! -L "$link" ] || echo "<4>$(readlink "$link") is a local directory again; the data that the cluster wrote stays on the volume"
        done
        rm -rf /var/lib/hotspare-gate/protected /run/hotspare-gate/all.unprotected
      '';

  release =
    unitFile "hotspare-release"
      ''
        Description=Make the former replicas of hotspare standalone databases
        Requires=hotspare-unprotect.service
        After=hotspare-unprotect.service postgresql.target ${toString replicas}
      ''
      ''
        restore_mysql() {
          [ -e ${mysqlDropIn} ] && [ ! -e ${mysqlMarker} ] || return 0
          ln -sf /etc/static/my.cnf /etc/my.cnf
          rm ${mysqlDropIn}
          systemctl daemon-reload
        }
        trap restore_mysql EXIT
        pending= released=
        for unit in ${lib.escapeShellArgs replicas}; do
          # A later generation may enable the database again.
          [ "$(systemctl show -P LoadState "$unit")" = loaded ] || { pending=1; continue; }
          # Another node may be primary.
          [ ! -e "${directory}/$unit.d/50-hotspare-removed.conf" ] || { pending=1; continue; }
          if [ "$unit" = mysql.service ]; then
            # The adapter needs its options once more, to apply the logs that the server has received.
            ln -sf ${pkgs.writeText "my.cnf" "!include /etc/static/my.cnf\n!includedir /etc/my.cnf.d\n"} /etc/my.cnf
            # The statements of ensureDatabases would take the GTIDs of transactions that are not applied yet.
            ${overrideMysql "'[Service]\\nExecStartPost=\\n'"}
          fi
          ${lib.optionalString config.services.postgresql.enable ''
            # NixOS would run initialScript again on a clone that was never promoted.
            data=${lib.escapeShellArg (toString config.services.postgresql.dataDir)}
            [ ! -e "$data/backup_label.old" ] || rm -f "$data/.first_startup"
          ''}
          hotspare-database release "$unit"
          restore_mysql
          released=1
        done
        # The restarts have stopped the services that require a database.
        [ -z "$released" ] || systemctl start --no-block multi-user.target
        [ -n "$pending" ] || rm -f ${toString (lib.attrNames links)}
      '';

  directory = "/etc/systemd/system.control";
  links = {
    "${directory}/hotspare-unprotect.service" = unprotect;
    "${directory}/hotspare-release.service" = release;
    "${directory}/sysinit.target.wants/hotspare-unprotect.service" = "../hotspare-unprotect.service";
    "${directory}/sysinit-reactivation.target.wants/hotspare-unprotect.service" =
      "../hotspare-unprotect.service";
    "${directory}/multi-user.target.wants/hotspare-release.service" = "../hotspare-release.service";
    "/nix/var/nix/gcroots/hotspare-unprotect" = unprotect;
    "/nix/var/nix/gcroots/hotspare-release" = release;
  };
in
{
  config = lib.mkIf (cfg.enable && (localGroups != { } || !usesOptions)) {
    systemd.tmpfiles.settings.hotspare-removal = lib.mapAttrs (_: target: {
      "L+".argument = "${target}";
    }) links;

    # The groups must stop while their generated units still exist. A switch stops hotspare.target only
    # if it removes hotspare.
    systemd.services.hotspare-leave = {
      description = "Stop the hotspare groups before a switch removes hotspare";
      wantedBy = [
        "multi-user.target"
        "hotspare.target"
      ];
      partOf = [ "hotspare.target" ];
      after = [
        "hotspare.target"
        "hotspare-leased.service"
      ]
      ++ map (volume: "hotspare-replicate@${volume.name}.service") localVolumes;
      restartIfChanged = false;
      unitConfig.X-StopOnRemoval = false;
      serviceConfig = {
        Type = "oneshot";
        RemainAfterExit = true;
        # This enters the standby role again after a manual restart.
        ExecStart = "systemctl start --no-block hotspare-leased.service";
        TimeoutStopSec = "5min";
      };
      preStop = ''
        [ "$(systemctl is-system-running)" != stopping ] || exit 0
        ! systemctl list-jobs hotspare-leave.service | grep -qw restart || exit 0
        while :; do
          systemctl stop 'hotspare-enter*.service' cluster-{primary,standby}'*.target' || true
          systemctl show -P ActiveState 'cluster-lease*.service' | grep -Eqx 'active|.*ing' || break
          sleep 0.2
        done
        systemctl stop --no-block 'hotspare-replicate@*.service'
      '';
    };
    # That service must not want the target in turn. systemd keeps start jobs that want each other, so entering the
    # standby role would cancel their stop.
    systemd.targets.hotspare.wantedBy = [ "multi-user.target" ];
    # Stopping a group starts units in this slice.
    systemd.slices.hotspare.unitConfig.X-StopOnRemoval = false;
  };
}
