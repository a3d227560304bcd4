# Constraints that option types cannot express. `hotspare check` validates the rest at build time.
{
  config,
  hotspareAnalysis,
  lib,
  ...
}:
let
  cfg = config.services.hotspare;
  topology = import ./topology.nix { inherit config lib; };
  inherit (topology) host listedUnits voters;
  voterLists = [
    voters
    topology.previousVoters
  ];
  prefix = "services.hotspare";
  checkOptions = cfg.enable && topology.usesOptions;

  require = assertion: problem: fix: {
    inherit assertion;
    message = "${problem}\n${fix}";
  };
  inherit (import ./util.nix lib) commas concatAttrs;
  duplicates =
    values: lib.filter (value: lib.count (other: other == value) values > 1) (lib.unique values);

  outsideStore =
    option: path:
    require (path == null || !lib.hasPrefix builtins.storeDir path)
      "${prefix}.${option} is in the Nix store, which is world-readable."
      "Set it to a string with the path of a file on the target machine.";

  exactlyOne =
    option: kinds: entries:
    require
      (lib.all (
        entry:
        lib.count (
          kind:
          !lib.elem entry.${kind} [
            null
            false
          ]
        ) kinds == 1
      ) entries)
      "Each entry of ${prefix}.${option} must set exactly one of ${commas kinds}."
      "Use a separate entry for each of them.";

  # Two voters need no witness if each can cut the other's power.
  isFencedPair =
    lib.length voters == 2
    && lib.all (name: lib.any (method: !method.pill) (cfg.nodes.${name}.fence or [ ])) voters;

  isManual = cfg.failover != null;
  candidates = lib.unique (concatAttrs (_: group: group.candidates) cfg.groups);
  candidatesVote =
    reason: list:
    let
      others = lib.subtractLists list candidates;
    in
    require (others == [ ]) "${prefix}.groups has candidates that do not vote: ${commas others}."
      "${reason}, only voters can be candidates.";

  pairAssertions = [
    # A pair keeps the option while it gains a third voter.
    (require (!isManual || lib.length voters == 2 || lib.length (cfg.voterChange.previous or [ ]) == 2)
      "${prefix}.failover = \"${toString cfg.failover}\" requires exactly two voters."
      "Remove the option. To prevent automatic failover, use `hotspare pause`."
    )
  ]
  ++ map (candidatesVote "In a cluster with two voters") (
    lib.filter (list: lib.length list == 2) voterLists
  );

  quorumDiskAssertions =
    name: disk:
    let
      option = "${prefix}.quorumDisks.${name}";
      otherUses = [
        cfg.heartbeat.disk
      ]
      ++ concatAttrs (_: group: map (shared: shared.device) group.shared) cfg.groups;
      listAssertions = list: [
        (require (lib.length list == 3 && lib.count (voter: cfg.nodes ? ${voter}) list == 2)
          "${option} must vote with exactly two nodes, but the voters are ${commas list}."
          "List two nodes and the disk in ${prefix}.voters."
        )
        (candidatesVote "With a quorum disk" list)
      ];
    in
    [
      (require (builtins.match "[a-zA-Z0-9][a-zA-Z0-9-]{0,62}" name != null && !(cfg.nodes ? ${name}))
        "${option} has an invalid name, or the name of a node."
        "Use the name that `hotspare-arbiter --format-disk` or `--test-disk` prints."
      )
      (require (!lib.elem disk.device otherUses) "${option}.device is also a shared or heartbeat disk."
        "Give the quorum disk a device of its own."
      )
    ]
    ++ lib.concatMap listAssertions (lib.filter (lib.elem name) voterLists);

  nodeAssertions = name: node: [
    (exactlyOne "nodes.${name}.fence" [ "agent" "run" "pill" ] node.fence)
  ];

  groupAssertions =
    name: group:
    let
      option = "${prefix}.groups.${name}";
      unknownNodes = lib.subtractLists (lib.attrNames cfg.nodes) group.candidates;
      bootMounts = lib.mapAttrsToList (_: fileSystem: fileSystem.mountPoint) config.fileSystems;
      conflicts = lib.filter (path: lib.elem path bootMounts) (topology.mountPointsOf group);
    in
    [
      (require (unknownNodes == [ ])
        "${option}.candidates contains unknown nodes: ${commas unknownNodes}."
        "Correct the names or add the nodes to ${prefix}.nodes."
      )
      (require (conflicts == [ ]) "${option} and fileSystems both mount ${commas conflicts}."
        "Remove the entry from fileSystems, because only the primary may mount it."
      )
      (require (lib.all (address: address.interface != null || address.interfaces != { }) group.addresses)
        "${option}.addresses has an entry without an interface."
        "Set its interface, for example to \"enp1s0\"."
      )
      (require
        (lib.all (
          check: check.http == null || builtins.match "[a-z]+://[^/?]*:[^/?]+@.*" check.http == null
        ) (group.probes ++ group.uplinks ++ group.checks))
        "${option} has a URL with a password, which every user could read in the Nix store."
        "Use exec with a script that reads the password from a file."
      )
      (exactlyOne "groups.${name}.probes" [ "http" "tcp" "exec" ] group.probes)
      (exactlyOne "groups.${name}.uplinks" [ "ping" "http" "tcp" "exec" ] group.uplinks)
      (exactlyOne "groups.${name}.checks" [ "ping" "http" "tcp" "exec" ] group.checks)
    ];

  volumeOption = volume: "${prefix}.groups.${volume.group}.volumes.${volume.name}";
  hasBacking =
    volume:
    require (
      volume.backings.${host} or volume.backing != null
    ) "${volumeOption volume} has no backing device on ${host}." "Set its backing or backings.${host}.";

  allUnits = concatAttrs (_: group: group.services ++ group.standbyServices) cfg.groups;
  sharedPorts = duplicates topology.volumePorts;

  serviceWarnings =
    name:
    lib.optional (!lib.hasInfix "@" name && !hotspareAnalysis.inventory.exists "${name}.service") ''
      ${prefix}.groups lists ${name}.service, but no module defines it.
      Enable the service, unless a package in systemd.packages provides the unit.''
    ++
      lib.optional
        (
          config.systemd.sockets ? ${name}
          && !lib.elem "${name}.socket" (allUnits ++ concatAttrs (_: it: it.units) cfg.derived)
        )
        ''
          ${prefix}.groups lists ${name}.service but not ${name}.socket, which would also listen on a standby.
          Add "${name}.socket" to the group.'';
in
{
  assertions =
    lib.optionals (cfg.enable || cfg.arbiter.enable) [
      (outsideStore "keyFile" cfg.keyFile)
      (outsideStore "secretFile" cfg.secretFile)
      (require (!(cfg.enable && cfg.arbiter.enable))
        "${prefix}.enable and ${prefix}.arbiter.enable are mutually exclusive."
        "Remove arbiter.enable. A cluster node also votes in the clusters in ${prefix}.arbiter.clusters."
      )
      (require (topology.usesOptions || topology.moduleGroups == { })
        "${prefix}.configFile cannot be combined with `modules`, because changes to their storage could not be checked."
        "Remove configFile, or list the units in `services` and the mounts in your file."
      )
    ]
    ++ lib.optionals checkOptions (
      [
        (require (cfg.nodes ? ${host})
          "networking.hostName is \"${host}\", but ${prefix}.nodes has no such node."
          "Use each machine's host name as its node name."
        )
        (require (cfg.groups != { }) "${prefix}.groups is empty."
          "Define a group, for example ${prefix}.groups.default with candidates and services."
        )
        (require (lib.mod (lib.length voters) 2 == 1 || isFencedPair || isManual && lib.length voters == 2)
          "${prefix}.voters: ${toString (lib.length voters)} voters can split into halves without a majority."
          "Add a witness or list an odd number of voters. Two nodes can instead use a quorum disk, power fencing or failover = \"manual\"."
        )
        (require (duplicates allUnits == [ ])
          "${prefix}.groups lists ${commas (duplicates allUnits)} more than once."
          "List each unit in one group and one role only."
        )
        (require (sharedPorts == [ ])
          "${prefix}.groups: several volumes use TCP port ${toString sharedPorts}."
          "Set the port of the new volume to an unused one."
        )
      ]
      ++ pairAssertions
      ++ concatAttrs quorumDiskAssertions cfg.quorumDisks
      ++ concatAttrs nodeAssertions cfg.nodes
      ++ concatAttrs groupAssertions cfg.groups
      ++ map hasBacking topology.localVolumes
      ++ map (
        volume:
        outsideStore "groups.${volume.group}.volumes.${volume.name}.luks.keyFile" volume.luks.keyFile
      ) topology.volumes
    );

  warnings = lib.optionals checkOptions (
    lib.concatMap serviceWarnings (
      map (lib.removeSuffix ".service") (lib.filter (lib.hasSuffix ".service") listedUnits)
    )
    ++ lib.optional (lib.length topology.unpinnedVolumes > 1) ''
      The replication ports of the hotspare volumes ${
        commas (map (volume: volume.name) topology.unpinnedVolumes)
      } depend on their alphabetical order.
      Set ${prefix}.groups.<name>.volumes.<name>.port for each volume. Existing volumes must keep their current port.''
  );
}
