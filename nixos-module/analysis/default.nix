# Analyses each group's services, and passes the result to the other files as `hotspareAnalysis`.
{
  config,
  lib,
  modulesPath,
  options,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (import ../util.nix lib)
    closure
    concatAttrs
    intersect
    isWithin
    isWithinAny
    normalize
    sortedSet
    ;
  topology = import ../topology.nix { inherit config lib; };
  inventory = import ./inventory.nix {
    inherit
      config
      lib
      modulesPath
      options
      ;
  };
  exceptions = import ./exceptions.nix {
    inherit
      config
      inventory
      lib
      options
      ;
  };
  membership = import ./members.nix {
    inherit
      config
      exceptions
      inventory
      lib
      options
      ;
  };
  settings = import ./settings.nix { inherit inventory lib; };
  state = import ./state.nix {
    inherit
      config
      exceptions
      inventory
      lib
      settings
      ;
  };
  findVersions = import ./versions.nix {
    inherit
      config
      exceptions
      inventory
      lib
      membership
      ;
  };
  inherit (lib) concatMap filter;

  unitsNamed = concatMap (name: (membership.resolve name).units);
  withSiblings = concatMap (
    unit: [ unit ] ++ concatMap inventory.unitsOf (inventory.moduleFilesOf unit)
  );
  replicaUnitsOf = group: withSiblings (lib.optional (group.replica != null) group.replica.service);
  # A replica runs on every candidate, so its data and its own account belong to no group's state.
  replicas = topology.concatLocalGroups (
    _: group: lib.optional (group.replica != null) group.replica.service
  );
  replicaDirectories = concatMap exceptions.replicatedBy (filter inventory.exists replicas);
  replicaUsers = filter (
    key: key == "mysql" || isWithinAny replicaDirectories config.users.users.${key}.home
  ) (inventory.accountKeys "users" (concatMap (inventory.rawSetting "User") replicas));

  analyse =
    name: group: names:
    let
      excludedPaths = map normalize (filter (lib.hasPrefix "/") group.exclude);
      excluded = concatMap membership.ownUnits (filter (it: !lib.hasPrefix "/" it) group.exclude);
      claimed = concatAttrs (_: other: withSiblings other.services ++ unitsNamed other.modules) (
        removeAttrs cfg.groups [ name ]
      );
      outside =
        excluded
        ++ concatMap inventory.triggeredBy excluded
        ++ lib.subtractLists (unitsNamed names) claimed
        ++ concatAttrs (_: other: other.standbyServices ++ replicaUnitsOf other) cfg.groups;
      members = membership.find {
        inherit names outside;
        foreignUsers = replicaUsers;
      };
      found = state.find {
        inherit members replicaDirectories;
        added = lib.concatLists (lib.attrValues group.state);
        excluded = excludedPaths;
        readsNixpkgs = group.modules != [ ];
        mountPoints = topology.mountPointsOf group;
      };

      # A container cannot join as a job, because its command depends on whether it is in a group.
      others = filter (
        unit: inventory.isService unit && !exceptions.isContainer unit && !exceptions.isInfrastructure unit
      ) (lib.subtractLists (members.units ++ outside) inventory.concrete);
      hostJobs =
        filter found.backsUpHost others
        ++ lib.optionals (group.volumes != { }) (state.imageJobsAmong others);
      movable = lib.subtractLists hostJobs others;
      readers = lib.optionals (members.units != [ ]) (filter found.usesState movable);
      isJob =
        unit: exceptions.isBackup unit || lib.any (lib.hasSuffix ".timer") (inventory.triggeredBy unit);
      backsUpDump = state.backsUpDumpOf (members.services ++ filter isJob readers);
      jobs = sortedSet (filter isJob readers ++ filter backsUpDump movable);
      units = sortedSet (members.units ++ jobs ++ concatMap inventory.triggeredBy jobs);
      offStorage = filter (path: !isWithinAny (topology.mountPointsOf group) path);
    in
    {
      inherit
        excluded
        hostJobs
        members
        units
        ;
      inherit (found)
        directories
        isMentionedIn
        layout
        unmountable
        ;
      # A backup must not be stored on the volume that it protects.
      pathsOfJobs = lib.filterAttrs (job: paths: paths != [ ] && !exceptions.isBackup job) (
        lib.genAttrs jobs (job: offStorage (found.uncertainOf job))
      );
      started = intersect (inventory.startedAtBoot ++ closure inventory.pullsIn members.requested) units;
      unmounted = offStorage found.directories;
      uncertain = offStorage found.uncertain;
      writable = offStorage found.writable;
    };

  # The services of each module among `members`, with the state directories that they use.
  claimsOf =
    group: members:
    let
      ofModule = _: services: {
        inherit services;
        paths =
          (state.find {
            members = membership.find {
              names = services;
              outside = lib.subtractLists services (members.units ++ inventory.concrete);
            };
            added = [ ];
            excluded = [ ];
          }).directories;
      };
      ofEntry = entry: paths: {
        services = intersect members.services (membership.ownUnits entry);
        paths = map normalize paths;
      };
    in
    lib.mapAttrsToList ofModule (builtins.groupBy inventory.nameFor members.services)
    ++ lib.mapAttrsToList ofEntry group.state;

  groups = lib.mapAttrs (name: group: rec {
    # What `modules` adds to the group, and what the group should contain if `services` is considered too.
    derived = analyse name group group.modules;
    expected =
      if group.services == [ ] then derived else analyse name group (group.modules ++ group.services);
    root = group.volumes.${toString group.stateVolume}.mount.path or null;
    binds = lib.optionalAttrs (group.modules != [ ] && topology.localGroups ? ${name} && root != null) (
      lib.genAttrs derived.unmounted (path: lib.removeSuffix "/" (toString root) + path)
    );
    claims = claimsOf group expected.members;
    # The services that are known to use each state directory.
    users = lib.genAttrs expected.directories (
      directory:
      sortedSet (
        concatMap (claim: lib.optionals (lib.any (isWithin directory) claim.paths) claim.services) claims
      )
    );
    versions = lib.optionalAttrs (topology.hasData group) (
      findVersions group {
        inherit claims;
        inherit (expected) directories;
      }
    );
    # The units that create a replicated database's declared databases and accounts.
    setupUnits =
      lib.optionals (topology.localGroups ? ${name} && group.replica.adapter or null != null)
        (
          filter (unit: config.systemd.services ? ${inventory.stemOf unit}) (
            intersect
              [ "postgresql-setup.service" "mysql-setup.service" ]
              [ "${lib.removeSuffix ".service" group.replica.service}-setup.service" ]
          )
        );
  }) cfg.groups;
in
{
  _module.args.hotspareAnalysis = {
    inherit
      exceptions
      groups
      inventory
      membership
      replicaDirectories
      replicaUnitsOf
      settings
      state
      ;
  };
}
