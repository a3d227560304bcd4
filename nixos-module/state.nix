# Describes the state directories of a group's services to hotspare, and protects the data that a host already has.
{
  config,
  hotspareAnalysis,
  lib,
  options,
  pkgs,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (import ./util.nix lib)
    isWithin
    isWithinAny
    normalize
    ;
  inherit (import ./topology.nix { inherit config lib; })
    checkedGroups
    concatLocalGroups
    guardedGroups
    host
    localGroups
    mountPointsOf
    roleUnit
    ;
  inherit (hotspareAnalysis) exceptions groups inventory;
  inherit (lib) escapeShellArgs;

  idsByName =
    kind: ids:
    lib.mapAttrs' (key: lib.nameValuePair config.users.${kind}.${key}.name) (
      lib.filterAttrs (_: id: id != null) ids
    );
  # The lease client compares the IDs of login accounts.
  systemAccounts =
    kind: id:
    lib.mapAttrs' (_: account: lib.nameValuePair account.name account.${id}) (
      lib.filterAttrs (_: account: !(account.isNormalUser or false)) config.users.${kind}
    );
  # A rootless container's files belong to its user.
  hasGuestIds =
    directory: services:
    builtins.match "/var/lib/(containerd|containers|docker|incus|lx[cd]|machines|nixos-containers|rancher)(/.*)?" directory
    != null
    ||
      services != [ ]
      && lib.all (
        unit:
        exceptions.isContainer unit && lib.subtractLists [ "root" ] (inventory.setting "User" unit) == [ ]
      ) services;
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

  # crates/nixos-state/src/spec.rs describes the fields.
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
      bindSources = map normalize (
        lib.attrValues (group.volumes.${toString group.stateVolume}.binds or { })
      );
      linkTargets =
        map normalize hotspareAnalysis.state.hostTrees
        ++ explicitMounts
        ++ lib.filter (path: !hotspareAnalysis.state.isShared path) excludedPaths;
      tmpfilesCopies = copiesIn (explicitMounts ++ directories);
      services = lib.filter inventory.isService (lib.unique (expected.units ++ group.services));
      uids = idsByName "users" (cfg.derived.${name}.uids or { });
      gids = idsByName "groups" (cfg.derived.${name}.gids or { });
      systemUsers = systemAccounts "users" "uid";
      systemGroups = systemAccounts "groups" "gid";
      guestDirectories = lib.filter (it: hasGuestIds it (groups.${name}.users.${it} or [ ])) directories;
      isRootData = directories == [ ] && lib.filter (isWithin root) expected.layout == [ root ];
    };
  specs =
    lib.mapAttrs
      (name: group: pkgs.writeText "hotspare-state-${name}.json" (builtins.toJSON (specOf name group)))
      (
        lib.filterAttrs (
          _: group: group.modules ++ group.services != [ ] || group.replica != null
        ) localGroups
      );
  command = name: action: "${lib.getExe' cfg.package "hotspare"} state ${action} ${specs.${name}}";

  # A boot runs no pre-switch checks. Without its replica, the node is not eligible, and the status shows that.
  admission =
    name: group:
    lib.nameValuePair "hotspare-admit-${name}" rec {
      description = "Check that the storage of group ${name} hides no local data";
      wantedBy = [ "sysinit.target" ];
      requiredBy =
        map (volume: "hotspare-replicate@${volume}.service") (lib.attrNames group.volumes)
        ++ lib.optional (group.volumes == { }) (roleUnit name "cluster-lease" "service")
        ++ [ "hotspare-record-locations.service" ];
      after = [
        "hotspare-migrate.service"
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
      serviceConfig = {
        Type = "oneshot";
        RemainAfterExit = true;
        ExecStart = command name "admit";
      };
    };

  # The generator's unit runs before every start of a member. search-path.nix gives it a PATH.
  startCheck =
    name:
    lib.nameValuePair "hotspare-mounts@${name}" {
      overrideStrategy = "asDropin";
      serviceConfig.ExecStart = command name "start";
    };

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
        systemd.tmpfiles.settings."00-hotspare-homes" = lib.listToAttrs (map homeRule usersWithHome);
        # The name orders it before `users`, which cannot be given a dependency if userborn or sysusers replaces it.
        system.activationScripts."00-hotspare-homes".text =
          lib.optionalString (homes != [ ])
            "${createHomes}";
      }
      (lib.optionalAttrs (options.system ? preSwitchChecks) {
        system.preSwitchChecks = lib.mapAttrs' (
          name: _: lib.nameValuePair "hotspare-state-${name}" ''${command name "check"} "''${2-}"''
        ) checkedGroups;
      })
    ]
  );
}
