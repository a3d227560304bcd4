# Facts that the other files derive from the options: this node's roles, units and storage.
{ config, lib }:
let
  cfg = config.services.hotspare;
  inherit (config) systemd;
in
rec {
  host = config.networking.hostName;
  usesOptions = cfg.configFile == null;
  voters =
    if cfg.voters == null then lib.attrNames cfg.nodes ++ lib.attrNames cfg.quorumDisks else cfg.voters;
  # The previous voters keep running until a change is done.
  previousVoters =
    if cfg.voterChange == null || cfg.voterChange.stage == "done" then
      [ ]
    else
      cfg.voterChange.previous;

  # The groups for which this node is a candidate.
  localGroups = lib.filterAttrs (_: group: group.isCandidate) cfg.groups;
  concatLocalGroups = f: lib.concatLists (lib.mapAttrsToList f localGroups);
  listedUnits = concatLocalGroups (_: group: group.services ++ group.standbyServices);
  moduleGroups = lib.optionalAttrs cfg.enable (
    lib.filterAttrs (_: group: group.modules != [ ]) localGroups
  );

  # Names that hotspare-generator and the gate use.
  roleUnit =
    group: stem: kind:
    "${stem}${lib.optionalString (group != "default") "@${group}"}.${kind}";
  gateFile = group: "/run/hotspare-gate/${group}.open";

  disksOf = group: lib.attrValues group.volumes ++ group.shared;
  fileSystemsOn = disk: lib.optional (disk.mount != null) disk.mount ++ disk.lvm.mounts or [ ];
  mountPointsOf =
    group:
    lib.concatMap (
      disk: map (mount: toString mount.path) (fileSystemsOn disk) ++ lib.attrNames (disk.binds or { })
    ) (disksOf group);
  # Any mount can hide data, and a service can leave its data behind by moving to any other group.
  checkedGroups = lib.optionalAttrs (
    cfg.enable && lib.any (group: mountPointsOf group != [ ]) (lib.attrValues localGroups)
  ) (lib.filterAttrs (_: group: group.modules ++ group.services != [ ]) localGroups);
  # The names of the groups whose state volume has a manifest.
  guardedGroups = lib.filter (name: cfg.groups.${name}.stateVolume != null) (
    lib.attrNames checkedGroups
  );
  hasData = group: group.replica != null || mountPointsOf group != [ ];

  volumes = lib.concatLists (
    lib.mapAttrsToList (
      group:
      { volumes, ... }:
      lib.mapAttrsToList (name: volume: volume // { inherit group name; }) volumes
    ) cfg.groups
  );
  localVolumes = lib.filter (volume: localGroups ? ${volume.group}) volumes;
  # The files, as opposed to devices, in which this node keeps its replicas.
  backingFiles = lib.filter (path: path != null && !lib.hasPrefix "/dev/" path) (
    lib.concatMap (volume: [
      (volume.backings.${host} or volume.backing)
      volume.metadata
    ]) localVolumes
  );

  # As in hotspare itself, volumes without a port take the lowest ports that no volume names explicitly.
  unpinnedVolumes = lib.filter (volume: volume.port == null) volumes;
  volumePorts =
    let
      pinned = lib.filter (port: port != null) (map (volume: volume.port) volumes);
      free = lib.subtractLists pinned (lib.imap0 (index: _: cfg.port + 3 + index) volumes);
    in
    pinned ++ lib.imap0 (index: _: lib.elemAt free index) unpinnedVolumes;

  # The services that run behind the gate of `group`: the listed ones and those that depend on or belong to them.
  gatedServicesOf =
    group:
    let
      withSuffix = suffix: lib.mapAttrs' (name: lib.nameValuePair "${name}.${suffix}");
      services = withSuffix "service" systemd.services;
      targets = withSuffix "target" systemd.targets;
      where = units: test: lib.attrNames (lib.filterAttrs (_: test) units);
      # The parents of these units are derived from the containers' options, which depend on this function.
      hostUnits = lib.filterAttrs (name: _: !lib.hasPrefix "nixos-members-" name) (services // targets);
      requirements = unit: unit.requires ++ unit.bindsTo;
      dependencies = unit: requirements unit ++ unit.wants;
      parents = unit: unit.wantedBy ++ unit.requiredBy;
      # The machine's own targets are not followed, as in hotspare-generator.
      isNestedTarget =
        name:
        targets ? ${name}
        && parents targets.${name} == [ ]
        &&
          builtins.match "(default|multi-user|basic|sysinit|network.*|.*-fs|nss-.*|time-.*)[.]target" name
          == null;
      # A dependency belongs to a service if it is part of it, or if nothing else starts it.
      belongsTo =
        name: other:
        services ? ${other}
        && (
          lib.elem name services.${other}.partOf
          ||
            lib.elem other (requirements services.${name})
            && parents services.${other} == [ ]
            && where services (service: lib.elem other (dependencies service)) == [ name ]
        );
      related =
        name:
        if targets ? ${name} then
          lib.filter (member: services ? ${member} || isNestedTarget member) (dependencies targets.${name})
          ++ where hostUnits (unit: lib.elem name (parents unit))
        else if services ? ${name} then
          where services (service: lib.elem name (requirements service))
          ++ lib.filter (belongsTo name) (dependencies services.${name})
        else
          map (stem: "${stem}.service") (
            lib.filter lib.isString (lib.toList (builtins.match "(.*)[.][a-z]+" name))
          );
      gated = (import ./util.nix lib).closure related group.services;
    in
    lib.filterAttrs (name: _: lib.elem name gated) services;
}
