# services.hotspare.groups.<name>
lib:
let
  inherit (lib) types;
  inherit (import ./types.nix lib)
    attrsOf
    duration
    example
    hostName
    listOf
    optional
    required
    unitName
    ;
  storage = import ./storage.nix lib;

  address.options = {
    address = example "192.0.2.10/24" (
      required (types.strMatching "[0-9a-fA-F.:]+/[0-9]+") "IPv4 or IPv6 address with its prefix length."
    );
    interface = optional types.str "Network interface to add the address to.";
    interfaces = example { beta = "ens18"; } (
      attrsOf types.str "Per-node overrides of {option}`interface`."
    );
  };

  check = {
    http = optional types.str "URL to request. The check passes with a status from 200 to 399.";
    tcp = optional types.str "`ADDRESS:PORT` to connect to.";
    exec = optional (types.nonEmptyListOf types.str) "Command to run. The check passes with exit status 0.";
    user = optional types.str "User that runs {option}`exec`.";
    interval = optional duration "Interval between checks.";
    timeout = optional duration "Timeout for one check.";
    rise = optional types.ints.positive "Number of consecutive successes after which the target is up.";
    fall = optional types.ints.positive "Number of consecutive failures after which the target is down.";
  };
  probe.options = check;
  uplink.options = check // {
    ping = optional types.str "Address to send an ICMP echo request to.";
  };
in
{
  options = {
    candidates = required (types.listOf hostName) "Nodes that can become primary, in order of preference.";
    services = example [ "postgresql.service" ] (
      listOf unitName ''
        Units that run only on the primary. They start in this order and stop in reverse order, and they no longer
        start at boot. Also list the sockets, timers and paths that activate them.''
    );
    standbyServices = listOf unitName "Units that run only on standby nodes.";
    addresses = listOf (types.submodule address) "Floating IP addresses. They are added after the services have started and removed before they stop.";
    volumes = attrsOf (types.submodule storage.volume) "Block devices that are replicated to all candidates. A node is eligible only if all of its replicas are in sync.";
    removedData = optional types.str "Generation of the data that the group had before its last volume or its replica was removed. `hotspare status` shows it on a node that is not eligible without it.";
    replica = optional (types.submodule storage.replica) "Service that replicates its own data. A node is eligible only if its replica is in sync.";
    shared = listOf (types.submodule storage.sharedDisk) "Shared disks. A new primary revokes the other nodes' write access with a SCSI-3 or NVMe persistent reservation.";
    probes = listOf (types.submodule probe) "Service checks that run on the primary. A failing probe causes a failover.";
    uplinks = example [ { ping = "192.0.2.254"; } ] (
      listOf (types.submodule uplink) "Connectivity checks that run on every candidate. The group prefers a node on which at least one of them passes."
    );
    checks = listOf (types.submodule uplink) "Checks that run on every candidate in any role. A node is eligible only while all of them pass.";

    outageBudget = optional duration "Maximum failover time after a power cut, from `550ms` to `66s`, excluding the start-up time of the services. The lease timing is derived from it.";
    failback = optional (types.enum [
      "manual"
      "auto"
    ]) "Whether the group returns to a preferred node automatically when that node recovers.";
    health =
      optional
        (types.enum [
          "tell"
          "move"
        ])
        "Reaction to a critical host health check. `tell` only reports it; `move` also switches over to a healthy node.";
    bootGrace = optional duration "Time to wait for the preferred node during a cold start.";
    holdDown = optional duration "Time for which a node backs off after it has released the group.";
    movesPerHour = optional types.ints.unsigned "Maximum number of automatic takeovers per node and hour. 0 means unlimited.";
    proof = optional (types.nonEmptyListOf (
      types.enum [
        "power-off"
        "reset"
        "human"
      ]
    )) "Fencing results that allow a takeover before the lease expires. By default, all are accepted.";

    follows = optional types.str "Group to colocate this group with.";
    apart = optional (types.listOf types.str) "Groups to avoid sharing a node with while another candidate is free. An empty list means all other groups.";
    priority = optional types.int "Placement priority when the nodes cannot hold all groups. Higher values win; the default is 0.";
  };
}
