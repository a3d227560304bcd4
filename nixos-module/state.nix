# Creates the state directories of a group's services on its volume, and protects the data that a host already has.
{
  config,
  hotspareAnalysis,
  lib,
  options,
  pkgs,
  utils,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (import ./util.nix lib)
    concatAttrs
    isWithin
    isWithinAny
    normalize
    ;
  inherit (import ./topology.nix { inherit config lib; })
    checkedGroups
    concatLocalGroups
    converges
    gateFile
    guardedGroups
    host
    localGroups
    moduleGroups
    mountPointsOf
    roleUnit
    ;
  inherit (hotspareAnalysis) groups inventory;
  inherit (lib) escapeShellArg escapeShellArgs;

  statefulGroups = lib.filterAttrs (name: _: groups.${name}.root != null) moduleGroups;
  # In a cluster that converges, hotspare-converge.service imports the directories.
  preparedGroups = lib.optionalAttrs (!converges) statefulGroups;
  records = "/var/lib/hotspare-gate/superseded";
  idsByName =
    kind: ids:
    lib.mapAttrs' (key: lib.nameValuePair config.users.${kind}.${key}.name) (
      lib.filterAttrs (_: id: id != null) ids
    );
  copiesIn =
    trees:
    map
      (rule: [
        (normalize rule.path)
        rule.argument
      ])
      (
        lib.filter (
          rule:
          lib.hasPrefix "C" rule.type
          && isWithinAny trees (normalize rule.path)
          && lib.hasPrefix "/nix/store/" rule.argument
        ) inventory.tmpfiles
      );

  # crates/state/src/spec.rs describes the fields.
  specOf =
    name: group:
    let
      inherit (groups.${name}) binds derived expected;
      root = lib.optionalString (groups.${name}.root != null) (normalize groups.${name}.root);
      directories = lib.attrNames binds;
      explicitMounts = map normalize (mountPointsOf group);
      excludedPaths = map normalize (lib.filter (lib.hasPrefix "/") group.exclude);
    in
    {
      inherit
        converges
        directories
        explicitMounts
        host
        root
        ;
      inherit (config.system) stateVersion;
      inherit (derived) layout;
      inherit (group) importFrom;
      inherit (groups.${name}) users versions;
      group = name;
      volume = toString group.stateVolume;
      linkTargets =
        map normalize hotspareAnalysis.state.hostTrees
        ++ explicitMounts
        ++ lib.filter (path: !hotspareAnalysis.state.isShared path) excludedPaths;
      tmpfilesCopies = copiesIn (explicitMounts ++ directories);
      services = lib.filter inventory.isService (lib.unique (expected.units ++ group.services));
      uids = idsByName "users" (cfg.derived.${name}.uids or { });
      gids = idsByName "groups" (cfg.derived.${name}.gids or { });
      isRootData = directories == [ ] && lib.filter (isWithin root) expected.layout == [ root ];
    };
  specs =
    lib.mapAttrs
      (name: group: pkgs.writeText "hotspare-state-${name}.json" (builtins.toJSON (specOf name group)))
      (
        lib.filterAttrs (
          _: group: group.modules ++ group.services != [ ] || converges && group.replica != null
        ) localGroups
      );
  command = name: action: "${lib.getExe' cfg.package "hotspare"} state ${action} ${specs.${name}}";

  oneshot = name: action: {
    Type = "oneshot";
    RemainAfterExit = true;
    ExecStart = command name action;
  };

  # A boot runs no pre-switch checks. Without its replica, the node is not eligible, and the status shows that.
  admission =
    name: group:
    lib.nameValuePair "hotspare-admit-${name}" rec {
      description = "Check that the storage of group ${name} hides no local data";
      wantedBy = [ "sysinit.target" ];
      requiredBy =
        map (volume: "hotspare-replicate@${volume}.service") (lib.attrNames group.volumes)
        ++ lib.optional (group.volumes == { }) (roleUnit name "cluster-lease" "service")
        ++ lib.optional (preparedGroups ? ${name}) "hotspare-supersede-${name}.service"
        ++ [ "hotspare-record-locations.service" ];
      after = [
        "local-fs.target"
        "systemd-sysusers.service"
        "userborn.service"
      ];
      before = requiredBy ++ [ "systemd-tmpfiles-setup.service" ];
      # Stopping it would stop the replica.
      restartIfChanged = false;
      unitConfig = {
        X-StopOnRemoval = false;
        DefaultDependencies = false;
        IgnoreOnIsolate = true;
        StartLimitIntervalSec = 0;
      };
      serviceConfig = oneshot name "admit";
    };

  services =
    name: _:
    let
      inherit (groups.${name}) binds derived root;
      gate = roleUnit name "cluster-lease" "service";
      rootMount = "${utils.escapeSystemdPath (toString root)}.mount";
      escaped = map utils.escapeSystemdPath (lib.attrNames binds);
      mounts = map (path: "${path}.mount") escaped;
      # The services assert that the bind mounts exist. Without any, they must depend on the checks themselves.
      dependents = if binds == { } then derived.members.services else mounts;
    in
    [
      (lib.nameValuePair "hotspare-state-${name}" {
        description = "Create the state directories of group ${name} on its volume";
        # Nothing starts it in a cluster that converges, but an instance from before must still stop with the group.
        requiredBy = lib.optionals (!converges) dependents;
        before = dependents ++ map (path: "hotspare-fsck@${path}.service") escaped;
        after = [
          gate
          rootMount
        ];
        partOf = [ (roleUnit name "cluster-primary" "target") ];
        # Stopping it would unmount the directories.
        restartIfChanged = false;
        unitConfig = {
          X-StopOnRemoval = false;
          DefaultDependencies = false;
          IgnoreOnIsolate = true;
          StartLimitIntervalSec = 0;
          ConditionPathExists = gateFile name;
          ConditionPathIsMountPoint = toString root;
          # Without the disk that holds an original, an empty directory would be imported in its place.
          RequiresMountsFor = lib.unique (map dirOf (lib.attrNames binds));
          StopPropagatedFrom = [
            gate
            rootMount
          ];
          OnFailure = "hotspare-giveup@${name}:hotspare-state-${name}.service.service";
        };
        serviceConfig = oneshot name "prepare" // {
          Slice = "cluster-${name}.slice";
        };
      })
    ]
    ++ lib.optional (!converges) (
      lib.nameValuePair "hotspare-supersede-${name}" {
        description = "Record which local directories the volume of group ${name} replaces";
        wantedBy = [ "multi-user.target" ];
        serviceConfig = oneshot name "supersede";
      }
    );

  # The generator's unit runs before every start of a member. search-path.nix gives it a PATH.
  startCheck =
    name:
    lib.nameValuePair "hotspare-mounts@${name}" {
      overrideStrategy = "asDropin";
      serviceConfig.ExecStart = command name "start";
    };

  # Without its group, a service can write to the local directories again, so they are no longer superseded.
  forget = {
    description = "Forget the local directories that former groups have replaced";
    wantedBy = [ "multi-user.target" ];
    unitConfig.ConditionDirectoryNotEmpty = records;
    serviceConfig.Type = "oneshot";
    script = ''
      find ${records} -mindepth 1 -maxdepth 1 ${
        lib.concatMapStrings (name: "! -name ${escapeShellArg name} ") (lib.attrNames statefulGroups)
      }-exec rm -r {} +
    '';
  };

  # The check of a group disappears with its last module, while its primary still has the mounts.
  checkFormerGroups = pkgs.writeShellScript "hotspare-former-groups" ''
    for directory in ${records}/*; do
      group=''${directory##*/}
      case " ${toString (lib.attrNames statefulGroups)} " in *" $group "*) continue ;; esac
      if [ -d "$directory" ] && [ "$1" != boot ] && ${config.systemd.package}/bin/systemctl is-active -q "nixos-modules-$group.target"; then
        echo "hotspare: cannot remove the last module of group $group while it runs on ${host}" >&2
        echo 'Run `hotspare out` before the switch and `hotspare back` after it.' >&2
        exit 1
      fi
    done
  '';

  # NixOS creates home directories during activation, when the volume is not mounted.
  mountPoints = concatLocalGroups (
    name: group: mountPointsOf group ++ lib.attrNames groups.${name}.binds
  );
  usersWithHome = lib.filter (user: user.createHome) (lib.attrValues config.users.users);
  homes = lib.filter (isWithinAny mountPoints) (map (user: normalize user.home) usersWithHome);
  # NixOS updates no account if it cannot create a home, as below the write-protected mount point of a standby.
  createHomes = pkgs.writeShellScript "hotspare-create-homes" ''
    PATH=${
      lib.makeBinPath [
        cfg.package
        pkgs.coreutils
      ]
    }
    mkdir -p ${escapeShellArgs homes} 2> /dev/null && exit
    hotspare-gate all --act unprotect
    mkdir -p ${escapeShellArgs homes}
    hotspare-gate all --act protect
  '';
  homeRule =
    user:
    let
      home = normalize user.home;
    in
    lib.nameValuePair home (
      lib.mkIf
        (
          isWithinAny mountPoints home
          && !lib.any (
            rule: rule.type == "d" && normalize rule.path == home && rule.user != "-"
          ) inventory.tmpfiles
        )
        {
          d = {
            user = user.name;
            inherit (user) group;
            mode = user.homeMode;
          };
        }
    );
in
{
  config = lib.mkIf cfg.enable (
    lib.mkMerge [
      {
        environment.etc = lib.mapAttrs' (
          name: source: lib.nameValuePair "hotspare/state/${name}.json" { inherit source; }
        ) specs;
        systemd.services =
          lib.mapAttrs' admission checkedGroups // lib.listToAttrs (map startCheck guardedGroups);
      }
      {
        systemd.services = lib.listToAttrs (concatAttrs services statefulGroups) // {
          hotspare-forget-groups = forget;
        };
        systemd.tmpfiles.settings."00-hotspare-homes" = lib.listToAttrs (map homeRule usersWithHome);
        # The name orders it before `users`, which cannot be given a dependency if userborn or sysusers replaces it.
        system.activationScripts."00-hotspare-homes".text =
          lib.optionalString (homes != [ ])
            "${createHomes}";
      }
      (lib.optionalAttrs (options.system ? preSwitchChecks) {
        system.preSwitchChecks = lib.optionalAttrs (!converges) {
          hotspare-former-groups = ''${checkFormerGroups} "''${2-}"'';
        };
      })
      (lib.optionalAttrs (options.system ? preSwitchChecks) {
        system.preSwitchChecks = lib.mapAttrs' (
          name: _:
          lib.nameValuePair "hotspare-state-${name}" ''PATH=${
            lib.makeBinPath [ config.systemd.package ]
          } ${command name "check"} "''${2-}"''
        ) checkedGroups;
      })
    ]
  );
}
