# services.hotspare.groups.<name>
lib: host:
let
  inherit (lib) types;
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
    unitName
    ;
  storage = import ./storage.nix lib;

  route.options = {
    to = example "default" (required types.str "Destination network in CIDR notation, or `default`.");
    via = optional types.str "Next hop. Without one, the destination is on the link.";
    metric =
      defaultsToText "takes precedence over the node's own routes" types.ints.unsigned
        "Metric of the route.";
  };

  attach.options = {
    command = required (types.nonEmptyListOf types.str) "Command that directs the clients, or `$HOTSPARE_ADDRESS`, to this node. It must be idempotent.";
    interval = defaultsTo "30s" duration "Interval at which the command is repeated after a success.";
    timeout = defaultsTo "30s" duration "Timeout for one run of the command.";
  };

  address.options = {
    address = example "192.0.2.10/24" (
      required (types.strMatching "[0-9a-fA-F.:]+/[0-9]+") "IPv4 or IPv6 address with its prefix length."
    );
    interface = optional types.str "Network interface to add the address to.";
    interfaces = example { beta = "ens18"; } (
      attrsOf types.str "Per-node overrides of {option}`interface`."
    );
    routes = listOf (types.submodule route) "Routes that exist while the node holds the address.";
    attach = optional (types.submodule attach) "Program that moves the address in a provider's network. It is retried until it succeeds, and repeated while the node holds the address.";
  };

  check = {
    http = optional types.str "URL to request. The check passes with a status from 200 to 399.";
    tcp = optional types.str "`ADDRESS:PORT` to connect to.";
    exec = optional (types.nonEmptyListOf types.str) "Command to run. The check passes with exit status 0.";
    user =
      defaultsToText "a dynamic user for a probe, and otherwise root" types.str
        "User that runs {option}`exec`.";
    interval = defaultsTo "2s" duration "Interval between checks.";
    timeout = defaultsTo "1s" duration "Timeout for one check.";
    rise =
      defaultsTo 1 types.ints.positive
        "Number of consecutive successes after which the target is up.";
    fall =
      defaultsTo 3 types.ints.positive
        "Number of consecutive failures after which the target is down.";
  };
  probe.options = check;
  uplink.options = check // {
    ping = optional types.str "Address to send an ICMP echo request to.";
  };
  nodeCheck.options = uplink.options // {
    effect =
      defaultsTo "ineligible"
        (types.enum [
          "ineligible"
          "last-resort"
          "warning"
        ])
        "With `last-resort`, a node that fails the check still takes the group if no other node does. With `warning`, a failure is only reported.";
  };
in
{ config, ... }:
let
  group = config;
  volumeDefaults = { name, config, ... }: {
    mount = lib.mkIf (group.modules != [ ] && name == group.stateVolume && config.lvm == null) {
      path = lib.mkDefault "/srv/hotspare/${name}";
    };
    backing = lib.mkIf (config.size != null) (lib.mkDefault "/var/lib/hotspare-replicate/${name}.img");
    create = lib.mkIf (config.size != null) (lib.mkDefault true);
  };
in
{
  options = {
    candidates = required (types.listOf hostName) "Nodes that can become primary, in order of preference.";
    isCandidate = lib.mkOption {
      type = types.bool;
      readOnly = true;
      default = lib.elem host config.candidates;
      defaultText = lib.literalMD "whether `candidates` has this machine's host name";
      description = "Whether this machine is a candidate of the group. Use it to enable the group's services.";
    };
    modules = example [ "immich" "redis.servers.shop" "worker.service" ] (
      listOf (types.strMatching "[^[:space:]]+") ''
        NixOS services that run only on the primary, named as in `services.NAME`, by the option of an instance, or by a unit.
        Their units, local databases, backup jobs, state directories and IDs are derived; see {option}`services.hotspare.derived`.''
    );
    state = example { jellyfin = [ "/srv/media" ]; } (
      attrsOf (types.listOf (types.strMatching "/.+")) "Further directories to keep on the volume, by entry of {option}`modules`. An empty list declares that a module has no state."
    );
    exclude = example [ "nginx" "/var/lib/redis-immich" ] (
      listOf types.str "Modules, units and directories that each node keeps for itself. They are neither derived from {option}`modules` nor reported in warnings. `option:NAME` accepts an option that contains the host name."
    );
    accounts = example [ "media" ] (
      listOf types.str "Further users and groups that own files on the volume. Like the accounts of {option}`modules`, they own the same files on every node, whichever IDs NixOS has allocated there."
    );
    dataVersions =
      example
        {
          immich = "2.1";
          "backup.service" = null;
        }
        (
          attrsOf (types.nullOr types.str) ''
            Versions of the group's services, by module or unit. A standby does not take over data that a later version has used.
            The version of a service with state is derived from its package or its container's tag. An entry overrides it, and `null` exempts the service.''
        );
    stateVolume =
      optional types.str "Volume that holds the state of {option}`modules`. It is mounted on {file}`/srv/hotspare/NAME` by default."
      // {
        default =
          if lib.length (lib.attrNames config.volumes) == 1 then
            lib.head (lib.attrNames config.volumes)
          else
            null;
        defaultText = lib.literalMD "the group's only volume";
      };
    importFrom = optional hostName "Candidate whose existing state directories are copied to the volume. It is needed only if several candidates have data or one is unreachable. Remove it after the import.";
    services = example [ "postgresql.service" ] (
      listOf unitName ''
        Units that run only on the primary. They start in this order and stop in reverse order.
        Also list the sockets, timers and paths that activate them.''
    );
    syncPaths = example [ "/var/lib/acme" ] (
      listOf (types.strMatching "/.+") "Small files and directories outside the Nix store that the standbys copy from the primary. Run `hotspare drift --copy-from NODE` once to begin."
    );
    standbyServices = listOf unitName "Units that run only on standby nodes.";
    attach = optional (types.submodule attach) "Program that directs the clients to the primary without an address, for example by updating a DNS record.";
    addresses = listOf (types.submodule address) "Floating IP addresses. They are added after the services have started and removed before they stop.";
    addressOrder = defaultsTo "last" (types.enum [
      "last"
      "first"
    ]) "With `first`, the addresses are added before the services start and removed after they stop.";
    hostName =
      defaultsToText "the node's own host name" hostName
        "Host name that the group's services see on every node.";
    volumes =
      attrsOf
        (types.submodule [
          storage.volume
          volumeDefaults
        ])
        "Block devices that are replicated to all candidates. A node is eligible only if all of its replicas are in sync.";
    removedData = optional types.str "Generation of the data that the group had before its last volume or its replica was removed. `hotspare status` shows it on a node that is not eligible without it.";
    replica = optional (types.submodule storage.replica) "Service that replicates its own data. A node is eligible only if its replica is in sync.";
    shared = listOf (types.submodule storage.sharedDisk) "Shared disks. A new primary revokes the other nodes' write access with a SCSI-3 or NVMe persistent reservation.";
    probes = listOf (types.submodule probe) "Service checks that run on the primary. A failing probe causes a failover.";
    uplinks = example [ { ping = "192.0.2.254"; } ] (
      listOf (types.submodule uplink) "Connectivity checks that run on every candidate. The group prefers a node on which at least one of them passes."
    );
    checks = listOf (types.submodule nodeCheck) "Checks that run on every candidate in any role. A node is eligible only while all of them pass.";

    outageBudget =
      defaultsTo "2s" duration
        "Maximum failover time after a power cut, from `550ms` to `66s`, excluding the start-up time of the services. The lease timing is derived from it.";
    failback = defaultsTo "manual" (types.enum [
      "manual"
      "auto"
    ]) "Whether the group returns to a preferred node automatically when that node recovers.";
    health =
      defaultsTo "tell"
        (types.enum [
          "tell"
          "move"
        ])
        "Reaction to a critical host health check. `tell` only reports it; `move` also switches over to a healthy node.";
    onHang =
      defaultsTo "failover"
        (types.enum [
          "warn"
          "failover"
        ])
        "Reaction to a server that no longer accepts clients. `warn` only reports it; `failover` treats it as a failure.";
    busyTimeout =
      defaultsTo "5min" duration
        "Time without progress after which a server that has clients counts as hung.";
    footprint =
      defaultsTo "enforce"
        (types.enum [
          "warn"
          "enforce"
        ])
        "`enforce` runs the footprint monitor, and degrades the group for unreplicated data, a file that a standby lacks or a failed rehearsal. With `warn`, the monitor is optional and only warns.";
    onQuorumLoss =
      defaultsTo "suspend"
        (types.enum [
          "kill"
          "suspend"
        ])
        "Reaction to a lease that cannot be renewed. `kill` stops the services. `suspend` freezes them, so that they continue with their connections if no other node has taken over.";
    bootGrace = defaultsTo "10s" duration "Time to wait for the preferred node during a cold start.";
    holdDown =
      defaultsTo "10s" duration
        "Time for which a node backs off after it has released the group.";
    movesPerHour =
      defaultsTo 10 types.ints.unsigned
        "Number of automatic moves per node and hour after which a working primary keeps the group. 0 means unlimited.";
    proof = defaultsTo [ "power-off" "reset" "human" ] (types.nonEmptyListOf (
      types.enum [
        "power-off"
        "reset"
        "human"
      ]
    )) "Fencing results that allow a takeover before the lease expires.";

    follows = optional types.str "Group to colocate this group with.";
    apart = optional (types.listOf types.str) "Groups to avoid sharing a node with while another candidate is free. An empty list means all other groups.";
    priority =
      defaultsTo 0 types.int
        "Placement priority when the nodes cannot hold all groups. Higher values win.";
  };
}
