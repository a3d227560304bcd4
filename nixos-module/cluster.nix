# Translates the options into KDL nodes for kdl.nix. docs/configuration.md describes the keywords.
{
  cfg,
  groups,
  lib,
  voters,
}:
let
  inherit (lib) concatMap mapAttrsToList optional;

  node = name: arguments: properties: children: {
    inherit
      name
      arguments
      properties
      children
      ;
  };
  leaf =
    name: argument: properties:
    node name (lib.toList argument) properties [ ];
  # These return a list of nodes, which is empty if the value is null.
  ifSet = value: render: optional (value != null) (render value);
  setting = name: value: ifSet value (_: leaf name value { });
  repeated = name: concatMap (setting name);
  # Only candidates have these lines. The comment exempts them from the comparison between nodes.
  derived = map (line: line // { comment = "derived by the NixOS module"; });
  # The options behind those lines are compared instead. A node that lacks one would run a service on local data.
  derivedFrom =
    options:
    let
      sorted = builtins.sort builtins.lessThan;
    in
    toString (
      sorted options.modules
      ++ map (path: "+${path}") (sorted (lib.concatLists (lib.attrValues options.state)))
      ++ map (entry: "-${entry}") (sorted options.exclude)
    );
  # An upgrade adds these lines to a file without `defaults`, and the nodes must still agree meanwhile.
  # hotspare-converge.service compares `import-from` itself.
  uncompared = lines: if cfg.defaults == null then derived lines else lines;
  binds = mapAttrsToList (mountPoint: source: leaf "bind" [ source mountPoint ] { });

  fence =
    method:
    let
      arguments =
        if method.pill then
          [ "pill" ]
        else if method.agent != null then
          [
            "agent"
            method.agent
          ]
        else
          [ "run" ] ++ method.run;
      pairs = name: mapAttrsToList (key: value: leaf name [ key value ] { });
    in
    node "fence" arguments { inherit (method) level timeout; } (
      pairs "option" method.options ++ pairs "secret" method.secrets
    );

  clusterNode =
    name: options:
    node "node" [ name ] { inherit (options) key room ssh; } (
      repeated "link" options.links ++ map fence options.fence
    );

  check =
    name: options:
    let
      argumentsFor =
        kind: lib.optionals (options.${kind} or null != null) ([ kind ] ++ lib.toList options.${kind});
    in
    leaf name
      (concatMap argumentsFor [
        "ping"
        "http"
        "tcp"
        "exec"
      ])
      {
        inherit (options)
          interval
          timeout
          rise
          fall
          user
          ;
        effect = options.effect or null;
      };

  mount =
    options:
    leaf "mount" (toString options.path) {
      type = options.fsType;
      options = if options.options == [ ] then null else lib.concatStringsSep "," options.options;
      lv = options.logicalVolume or null;
      size = options.size or null;
    };

  sharedDisk = disk: node "shared" [ disk.device ] { } (ifSet disk.mount mount);

  abandon = options: leaf "abandon" options.generation { inherit (options) for reason; };

  replica =
    options:
    node "replica" [ options.service ] { inherit (options) adapter first mode; } (
      ifSet options.abandon abandon
    );

  volume =
    group: name: options:
    let
      backing =
        node: path:
        leaf "backing" path {
          inherit node;
          inherit (options) metadata;
        };
    in
    node "volume" [ name ] { inherit (options) port; } (
      ifSet options.backing (backing null)
      ++ mapAttrsToList backing options.backings
      ++ ifSet options.size (size: leaf "create" [ ] { inherit size; })
      ++ uncompared (optional (options.create && options.size == null) (leaf "create" [ ] { }))
      ++ setting "frontend" options.frontend
      ++ optional (options.asynchronous.nodes != [ ]) (
        leaf "asynchronous" options.asynchronous.nodes {
          inherit (options.asynchronous) lag;
          lag-bytes = options.asynchronous.lagBytes;
        }
      )
      ++ ifSet options.backup (it: leaf "backup" [ it.directory ] { inherit (it) every at keep; })
      ++ ifSet options.abandon abandon
      ++ ifSet options.luks.keyFile (key-file: leaf "luks" [ ] { inherit key-file; })
      ++ ifSet options.lvm (lvm: node "lvm" [ lvm.volumeGroup ] { } (map mount lvm.mounts))
      ++ ifSet options.mount mount
      ++ binds options.binds
      ++ lib.optionals (name == cfg.groups.${group}.stateVolume) (derived (binds groups.${group}.binds))
    );

  attach = it: leaf "attach" it.command { inherit (it) interval timeout; };

  address =
    options:
    let
      onNode = node: interface: leaf "address" options.address { inherit node interface; };
      lines = ifSet options.interface (onNode null) ++ mapAttrsToList onNode options.interfaces;
      route = it: leaf "route" it.to { inherit (it) via metric; };
      children = map route options.routes ++ ifSet options.attach attach;
    in
    # The block applies to all nodes, so only the first line has it.
    lib.optionals (lines != [ ]) (
      [ (builtins.head lines // { inherit children; }) ] ++ builtins.tail lines
    );

  group =
    name: options:
    node "group" [ name ] { } (
      setting "candidates" options.candidates
      ++ setting "outage-budget" options.outageBudget
      ++ setting "failback" options.failback
      ++ setting "health" options.health
      ++ setting "on-hang" options.onHang
      ++ setting "on-quorum-loss" options.onQuorumLoss
      ++ setting "busy-timeout" options.busyTimeout
      ++ setting "boot-grace" options.bootGrace
      ++ setting "hold-down" options.holdDown
      ++ setting "moves-per-hour" options.movesPerHour
      ++ setting "proof" options.proof
      ++ setting "follows" options.follows
      ++ setting "apart" options.apart
      ++ setting "priority" options.priority
      ++ setting "hostname" options.hostName
      ++ setting "footprint" options.footprint
      ++ repeated "sync-path" options.syncPaths
      ++ uncompared (setting "import-from" options.importFrom)
      ++ setting "address-order" options.addressOrder
      ++ mapAttrsToList (volume name) options.volumes
      ++ ifSet options.replica replica
      ++ setting "removed-data" options.removedData
      ++ map sharedDisk options.shared
      ++ derived (repeated "unit" (lib.subtractLists options.services groups.${name}.setupUnits))
      ++ repeated "unit" options.services
      ++ optional (options.modules != [ ]) (
        leaf "unit" "nixos-modules-${name}.target" { }
        // {
          comment = derivedFrom options;
        }
      )
      ++ map (check "probe") options.probes
      ++ map (check "uplink") options.uplinks
      ++ map (check "check") options.checks
      ++ repeated "standby-unit" options.standbyServices
      ++ concatMap address options.addresses
      ++ ifSet options.attach attach
    );

  heartbeat = node "heartbeat" [ ] {
    inherit (cfg.heartbeat) interval late dead;
    boot-grace = cfg.heartbeat.bootGrace;
  } (setting "disk" cfg.heartbeat.disk);

  forced =
    options:
    node "forced" [ ] { inherit (options) count reason; } (
      setting "lost" options.lost ++ setting "back" options.back ++ setting "votes" options.votes
    );

  quorumDisk = name: options: leaf "quorum-disk" name { inherit (options) device; };

  votersLine = leaf "voters" voters {
    inherit (cfg) failover;
    generation = cfg.voterChange.generation or null;
  };
  previousVoters = change: leaf "previous-voters" change.previous { inherit (change) stage; };
in
[ (leaf "cluster" cfg.cluster { inherit (cfg) port; }) ]
++ setting "defaults" cfg.defaults
++ mapAttrsToList clusterNode cfg.nodes
++ mapAttrsToList quorumDisk cfg.quorumDisks
++ optional (cfg.voters != null || cfg.failover != null || cfg.voterChange != null) votersLine
++ ifSet cfg.voterChange previousVoters
++ optional (lib.any (value: value != null) (lib.attrValues cfg.heartbeat)) heartbeat
++ mapAttrsToList group cfg.groups
++ ifSet cfg.forced forced
++ cfg.settings
