# Asserts that files on a volume or shared disk have the same owner on every node. NixOS allocates
# unspecified user and group IDs separately on each machine.
{
  config,
  hotspareAnalysis,
  lib,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (import ./topology.nix { inherit config lib; })
    concatLocalGroups
    gatedServicesOf
    mountPointsOf
    ;
  inherit (import ./util.nix lib)
    isTrue
    isWithin
    isWithinAny
    words
    ;

  accountsNamed = names: lib.filterAttrs (_: account: lib.elem account.name names);

  managedDirectories = {
    StateDirectory = "/var/lib";
    CacheDirectory = "/var/cache";
    LogsDirectory = "/var/log";
  };

  groupErrors =
    name: group:
    let
      option = "services.hotspare.groups.${name}";
      inherit (hotspareAnalysis.groups.${name}) binds derived;
      mountPoints = mountPointsOf group;
      isOnMount = path: lib.any (mountPoint: isWithin mountPoint path) mountPoints;
      services = lib.mapAttrs (_: service: service.serviceConfig) (gatedServicesOf group);
      members = lib.genAttrs derived.members.services (
        unit:
        builtins.foldl' (all: it: all // it.serviceConfig) { } (hotspareAnalysis.inventory.mergedOf unit)
      );
      setting = key: lib.concatMap (service: words (service.${key} or "")) (lib.attrValues services);
      tmpfilesOwners =
        key:
        map (entry: lib.removePrefix ":" entry.${key}) (
          lib.filter (entry: isOnMount entry.path) hotspareAnalysis.inventory.tmpfiles
        );

      users = accountsNamed (setting "User" ++ tmpfilesOwners "user") config.users.users;
      groups = accountsNamed (
        setting "Group" ++ tmpfilesOwners "group" ++ lib.mapAttrsToList (_: user: user.group) users
      ) config.users.groups;
      dynamicIdErrors =
        kind: id: accounts:
        lib.mapAttrsToList
          (account: _: ''
            ${option}: the ${kind} "${account}" has no fixed ${id}, so it may lose access to ${lib.concatStringsSep ", " mountPoints} after a failover.
            Set users.${kind}s.${account}.${id} to the same unused number on all candidates.'')
          (lib.filterAttrs (_: account: account.${id} == null) accounts);

      # With DynamicUser=, /var/lib/NAME must be a symbolic link to /var/lib/private/NAME.
      privateDirectoryErrors =
        unit: service: key: base:
        lib.concatMap (
          mountPoint:
          lib.optional
            (
              mountPoint != base
              && isWithin base mountPoint
              && lib.any (
                directory: isWithin mountPoint "${base}/${directory}" || isWithin "${base}/${directory}" mountPoint
              ) (words (service.${key} or ""))
            )
            ''
              ${option}: ${unit} uses DynamicUser=, so systemd keeps its ${key}= in ${base}/private and cannot use a mount at ${mountPoint}.
              Set mount.path = "${base}/private${lib.removePrefix base mountPoint}".''
        ) mountPoints;

      dynamicUserErrors =
        unit: service:
        lib.optionals (isTrue (service.DynamicUser or false)) (
          lib.concatLists (lib.mapAttrsToList (privateDirectoryErrors unit service) managedDirectories)
          ++
            lib.optional
              (
                accountsNamed [ (service.User or (lib.removeSuffix ".service" unit)) ] config.users.users == { }
                && lib.any (
                  path:
                  isWithinAny (mountPoints ++ lib.attrNames binds) (lib.removePrefix "-" path)
                  && !lib.hasInfix "/private/" path
                ) (words (service.ReadWritePaths or ""))
              )
              ''
                ${option}: ${unit} writes to the group's storage with DynamicUser=, whose uid can differ between nodes.
                Set its serviceConfig.User to a user with a fixed uid.''
        );
    in
    lib.optionals (mountPoints != [ ]) (
      dynamicIdErrors "user" "uid" users
      ++ dynamicIdErrors "group" "gid" groups
      ++ lib.concatLists (lib.mapAttrsToList dynamicUserErrors (members // services))
    );
in
{
  assertions = lib.optionals cfg.enable (
    map (message: {
      assertion = false;
      inherit message;
    }) (concatLocalGroups groupErrors)
  );
}
