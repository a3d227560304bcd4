# services.hotspare.nodes.<name>
lib:
let
  inherit (lib) types;
  inherit (import ./types.nix lib)
    attrsOf
    defaultsTo
    defaultsToText
    duration
    example
    flag
    listOf
    optional
    required
    ;

  fence.options = {
    agent = optional types.str "Name or path of a ClusterLabs fence agent.";
    run = optional (types.nonEmptyListOf types.str) "Command that controls the node's power. hotspare appends `on`, `off` or `status`.";
    pill = flag "Whether to fence with a poison pill on {option}`services.hotspare.heartbeat.disk`. A node without power cannot acknowledge the pill, so add another level for that case.";
    level =
      defaultsTo 1 (types.ints.between 1 9)
        "Fencing level. All methods of a level must succeed; otherwise the next level is tried.";
    timeout = defaultsTo "30s" duration "Timeout for one fence action.";
    options = example { ip = "203.0.113.5"; } (
      attrsOf types.str "Parameters of the fence agent. They are world-readable, so use {option}`secrets` for passwords."
    );
    secrets = example { password = "ipmi-alpha"; } (
      attrsOf types.str "Secret parameters of the fence agent. Each value names a systemd credential in {file}`/etc/credstore`."
    );
  };
in
{
  options = {
    key = example "k8TKgT8DfNqaWXhcV8yt8bOBJUFpHCKVIN5rVDVVGHU=" (
      required (types.strMatching "[A-Za-z0-9+/]{43}=") "Public key of the node, as printed by {command}`hotspare keygen`."
    );
    links = example [ "192.0.2.1" "198.51.100.1" ] (
      required (types.listOf types.str) "IP addresses or DNS names of the node, one for each cluster network. List the networks in the same order for all nodes."
    );
    fence = listOf (types.submodule fence) "Methods that the other nodes use to fence this node.";
    ssh = example "admin@192.0.2.2" (
      defaultsToText "the node's name" types.str
        "SSH destination that cluster-wide commands use to reach the node."
    );
    room =
      defaultsToText "unlimited" types.ints.positive
        "Maximum number of groups for which this node is primary at a time.";
  };
}
