# Options that describe the cluster. They must be identical on all nodes.
{ config, lib, ... }:
let
  inherit (lib) mkOption types;
  inherit (import ./types.nix lib)
    attrsOf
    defaultsTo
    defaultsToText
    duration
    example
    hostName
    listOf
    optional
    required
    ;

  forced.options = {
    count = required types.ints.positive "Sequence number of this override, as written by {command}`hotspare force`.";
    reason = required types.str "The reason that the operator gave.";
    lost = optional (types.listOf hostName) "Voters that were declared permanently lost.";
    back = optional (types.listOf hostName) "Lost voters that were reinstalled and are catching up.";
    votes = optional (types.listOf hostName) "Reinstalled voters that vote again.";
  };

  quorumDisk.options.device = example "/dev/disk/by-id/wwn-0x6001405a1b2c3d4e5f6a7b8c9d0a1b2c" (
    required (types.strMatching "/dev/.+") "Path of the disk, which must be the same on both nodes."
  );

  voterChange.options = {
    generation = required types.ints.positive "Number of voter changes so far, including this one.";
    previous = required (types.listOf hostName) "The voters before this change.";
    stage = required (types.enum [
      "prepare"
      "joint"
      "done"
    ]) "Stage of the change. Deploy each stage on all nodes, in this order.";
  };
in
{
  options.services.hotspare = {
    cluster = example "shop" (required hostName "Name of the cluster.");
    defaults = optional (types.enum [
      "0.7"
    ]) "Has no effect. It is written to the configuration, so it must be the same on all nodes.";
    port = mkOption {
      type = types.ints.between 1 65533;
      default = 7400;
      description = "First of the three UDP ports that the daemons use. Databases without TLS replicate on the TCP port with this number. By default, volumes use the TCP ports after the three.";
    };
    nodes = attrsOf (types.submodule (import ./node.nix lib)) "All nodes of the cluster, by host name.";
    quorumDisks = attrsOf (types.submodule quorumDisk) "Shared SCSI disks that can be the third voter of two nodes, by the name that {command}`hotspare-arbiter --format-disk` prints. A second disk is only needed to replace the first.";
    voters =
      defaultsToText "all nodes and quorum disks" (types.listOf hostName)
        "Nodes and quorum disks that vote: an odd number, or two nodes that can fence each other or have {option}`failover`.";
    failover =
      defaultsToText "automatic failover"
        (types.enum [
          "manual"
          "address"
          "address-and-units"
        ])
        "Set to `manual` to run two voters without a witness, a quorum disk or fencing. The primary then keeps running alone, and only {command}`hotspare force --takeover-from` replaces it. With `address`, groups can have only addresses and checks, and the standby takes over by itself. If the network splits, each half can then have the addresses. `address-and-units` also allows services, which can then run on both nodes.";
    voterChange = optional (types.submodule voterChange) "The current or latest change of `voters` in a running cluster. Keep it after the change is done.";
    heartbeat = {
      interval = defaultsTo "500ms" duration "Interval between heartbeats.";
      late =
        defaultsTo "1500ms" duration
          "Time without a heartbeat after which a node is suspect. The default scales with {option}`interval`.";
      dead =
        defaultsTo "5s" duration
          "Time without a heartbeat after which a node is considered dead. The default scales with {option}`interval`.";
      bootGrace = defaultsTo "10s" duration "Time to wait for the first heartbeat of a node.";
      disk = optional (types.strMatching "/[^[:space:]]+") "Shared disk of at least 1 MiB that serves as an additional heartbeat link. Initialise it once with {command}`hotspare-heartbeat format`.";
    };
    groups = attrsOf (types.submodule (import ./group.nix lib config.networking.hostName)) ''
      Groups of services, addresses and volumes that fail over together. The group `default` uses
      {file}`cluster-primary.target`; other groups use {file}`cluster-primary@NAME.target`.
      A group that has only candidates is a cluster-wide lock for scripts.'';
    forced = optional (types.submodule forced) "A quorum override. The cluster keeps its own record of {command}`hotspare force`, so you need this only if the only voter is lost.";
    settings = listOf (types.attrsOf types.anything) "Additional top-level KDL nodes, each with `name` and optionally `arguments`, `properties` and `children`.";
    configFile = optional types.path "Complete KDL configuration to use instead of the one generated from these options.";
    configText = mkOption {
      type = types.str;
      readOnly = true;
      description = "The generated KDL configuration.";
    };
  };
}
