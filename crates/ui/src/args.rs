// The explicit path also resolves when xtask includes this file.
#[path = "args/config.rs"]
mod config;
#[path = "args/help.rs"]
mod help;
#[path = "args/service.rs"]
mod service;
#[cfg(test)]
#[path = "args/tests.rs"]
mod tests;
#[path = "args/volume.rs"]
mod volume;

pub use config::*;
pub use service::*;
pub use volume::*;

use clap::{Parser, Subcommand, ValueEnum};
use hotspare_config::PATH;
use ipnetwork::IpNetwork;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// Inspect and control a hotspare cluster.
#[derive(Debug, Parser)]
#[command(name = "hotspare", version, help_template = help::template(), mut_subcommands = help::add_examples)]
#[command(before_help = help::everyday_commands(), before_long_help = help::all_commands())]
pub struct Args {
    #[command(subcommand)]
    pub command: Command,
    /// Print JSON; after a change, it has the key `changed`.
    #[arg(long, global = true)]
    pub json: bool,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a cluster over ssh, or add a service to one.
    ///
    /// Run it on one of the nodes. It checks every node, shows its plan and asks for confirmation. It is safe to run
    /// again.
    #[command(mut_args = help::group_setup_option)]
    Setup(Box<Setup>),
    /// Apply this node's configuration on all nodes.
    ///
    /// Shows the changes and asks for confirmation. If any reachable node rejects the configuration, no node is
    /// changed. A push from a node that has missed a revision is refused.
    Push {
        /// Overwrite newer revisions, and ignore missing units, missing interfaces and blocked ports.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// List, compare and restore configuration revisions.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Show or change the voters while the cluster runs.
    ///
    /// Name all voters that the cluster should have. A machine that is not in the cluster joins as a witness, and a
    /// witness that is not named leaves. Repeat the command to resume an interrupted change.
    Voters {
        /// Node names or ssh destinations: an odd number, at least three. The third can be the device of a quorum disk,
        /// which is formatted if it is empty.
        #[arg(value_name = "NODE")]
        nodes: Vec<String>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Replace the keys of nodes while the cluster runs.
    ///
    /// Nodes are changed one at a time, and a primary is switched over first.
    RotateKey {
        /// Nodes whose keys to replace [default: all].
        #[arg(value_name = "NODE")]
        nodes: Vec<String>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Add a node to the cluster.
    ///
    /// The node becomes a candidate of every group, and gets a replica of every volume. It does not become a voter.
    AddNode {
        /// Node name or ssh destination.
        node: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Remove a non-voting node from the cluster.
    RemoveNode {
        /// Name of the node.
        node: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Replace a node with a new machine of the same name.
    ///
    /// If the machine has other addresses, the node's links are updated.
    ReplaceNode {
        /// Node name or ssh destination.
        node: String,
        /// Also copy the services' files from this node, align the ids and rebuild the replicas.
        #[arg(long, value_name = "NODE")]
        copy_from: Option<String>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Dissolve the cluster and keep its services running.
    ///
    /// Each service continues as an ordinary service on its current primary. Every node keeps the configuration in
    /// /etc/hotspare/cluster.kdl.backup.
    Dissolve {
        /// Keep each service's addresses on its node, also after a reboot.
        #[arg(long)]
        keep_address: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Return the data to this machine before hotspare is disabled.
    ///
    /// Run it on the primary. It pauses failover, stops the groups that have volumes, copies their data to the local
    /// directories and releases their units here. The services start again once this node has a configuration without
    /// hotspare. On other distributions than NixOS, use `hotspare volume remove` and `hotspare dissolve`.
    Export {
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Install units and man pages after `cargo install`.
    ///
    /// Copies the programs to /usr with their units, users and man pages, as the packages do.
    Install {
        /// Uninstall. The configuration and state are kept.
        #[arg(long)]
        remove: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Handle one request from a cluster-wide command.
    #[command(hide = true)]
    Node {
        /// Fault to inject for `hotspare drill`.
        fault: Vec<String>,
    },
    /// List the configured nodes, groups or volumes for shell completion.
    #[command(hide = true)]
    Names { what: String },
    /// Validate a configuration file.
    ///
    /// Reports all errors with suggested fixes, and exits with status 78 if there are any.
    Check {
        #[arg(value_name = "FILE", default_value = PATH)]
        file: PathBuf,
    },
    /// Generate this node's private key and print the public key.
    Keygen {
        /// Path of the private key (mode 0600).
        #[arg(long, value_name = "FILE", default_value = "/etc/hotspare/node.key")]
        out: PathBuf,
        /// Replace an existing key.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Show the state of the cluster.
    ///
    /// Exits with status 0 if every group is running and can fail over, 1 if a group is degraded, and 2 if a group is
    /// down.
    Status {
        /// Also show leases, epochs, votes, locks, watchdogs, fence devices and the effect of losing this node.
        #[arg(long, short)]
        verbose: bool,
        /// Refresh every second until interrupted.
        #[arg(long, conflicts_with_all = ["json", "verbose"])]
        watch: bool,
        /// First wait until no change is pending and the cluster is OK. Exits with status 75 if a change is still pending
        /// after this time.
        #[arg(long, value_name = "TIME", num_args = 0..=1, default_missing_value = "5m", value_parser = parse_interval, conflicts_with_all = ["watch", "check"])]
        wait: Option<Duration>,
        /// Act as a Nagios or Icinga plugin, with performance data. Exits with status 3 if no daemon responds.
        #[arg(long, conflicts_with_all = ["json", "verbose", "watch"])]
        check: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Print metrics in OpenMetrics format.
    ///
    /// To serve them on TCP port 7390, run `systemctl enable --now hotspare-metrics.socket`. It also answers
    /// /primary/GROUP with 200 on the primary and with 503 elsewhere, for the health check of a load balancer.
    Metrics {
        #[arg(long, hide = true)]
        http: bool,
    },
    /// Run a hook when the state of a group changes.
    ///
    /// Runs /etc/hotspare/notify when a group changes its primary, goes down, is degraded or recovers.
    /// hotspare-notify.service runs this command.
    Notify(Notify),
    /// Move a group to another node.
    ///
    /// Waits until the group is running on the new primary. If a unit fails to start, names it and exits with status 1.
    /// A refused switchover does not disturb the service.
    Switchover {
        #[arg(default_value = "default")]
        group: String,
        #[command(flatten)]
        named: GroupOption,
        /// New primary [default: this node, or the best standby if this node is primary].
        #[arg(long, value_name = "NODE")]
        to: Option<String>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Stop a group on all nodes.
    ///
    /// It stays stopped, even after a reboot, until `hotspare start`.
    Stop(GroupCommand),
    /// Start a group that `hotspare stop` has stopped.
    ///
    /// It starts on its last primary if that is eligible.
    Start(GroupCommand),
    /// Stop a group and start it again on the same node.
    Restart(GroupCommand),
    /// Apply the configuration on this node.
    ///
    /// Running groups follow the change without a switchover, and `hotspare status` shows what it still waits for. New
    /// placement or failback rules can switch a group over. Use --dry-run first to see the effect.
    Apply {
        /// Only show the effect. Exits with status 1 if a group would go down or lose quorum.
        #[arg(long)]
        dry_run: bool,
        /// File to evaluate with --dry-run.
        #[arg(long, value_name = "FILE", default_value = PATH, requires = "dry_run")]
        file: PathBuf,
        /// Leave it to the caller to reload systemd and the daemons (the NixOS module).
        #[arg(long, hide = true, conflicts_with = "dry_run")]
        no_reload: bool,
        /// Has no effect, because this command does not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Show the health of this node.
    ///
    /// Covers disks, file systems, memory, CPU, clock, network and the checks in /etc/hotspare/health.d. Exits with
    /// status 0 if healthy, 1 for a warning, and 2 for a critical problem.
    Health {
        /// Print JSON.
        #[arg(long)]
        json: bool,
        /// Run the checks at this interval and publish the results (hotspare-health.service).
        #[arg(long, hide = true, value_parser = parse_interval)]
        every: Option<Duration>,
    },
    /// Check this node for setup problems.
    ///
    /// Checks versions, clocks, disks, network, watchdog and the groups' units without changing anything. As root, it
    /// also tests the cluster's ports with real packets, for which it reaches the other nodes over ssh. Exits with
    /// status 1 if a check reports BAD. A degraded group is only a warning, so use `hotspare status --check` for alerts.
    Doctor {
        #[arg(long, value_name = "FILE", default_value = PATH)]
        config: PathBuf,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        /// Only check that the groups could start here, without starting them. hotspare-doctor.timer does this every 10 minutes.
        #[arg(long)]
        start: bool,
    },
    /// Recover from the permanent loss of quorum or replicas.
    ///
    /// Data that existed only on the lost nodes is lost. If one of them is still running, two nodes will be active at
    /// once. Read troubleshooting.md in the manual first.
    Force(Force),
    /// Manage replicated volumes.
    #[command(
        args_conflicts_with_subcommands = true,
        subcommand_negates_reqs = true,
        disable_help_subcommand = true
    )]
    #[command(after_help = FORWARDED_VOLUME_COMMANDS, override_usage = "hotspare volume <COMMAND>")]
    Volume {
        #[command(subcommand)]
        command: Option<VolumeCommand>,
        #[arg(
            value_name = "COMMAND",
            hide = true,
            required = true,
            trailing_var_arg = true,
            allow_hyphen_values = true
        )]
        arguments: Vec<OsString>,
    },
    /// Pause automatic failover.
    ///
    /// Applies to all candidates and persists across reboots. Primaries keep their leases.
    Pause {
        /// The group [default: all].
        group: Option<String>,
        #[command(flatten)]
        named: GroupOption,
        /// Also keep the primaries running without quorum, for work on the network or the witness.
        #[arg(long, conflicts_with_all = ["group", "group_option"])]
        pin: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Resume automatic failover.
    Resume {
        /// The group [default: all].
        group: Option<String>,
        #[command(flatten)]
        named: GroupOption,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Remove the warnings about unfinished commands from the status.
    Dismiss(Confirmation),
    /// Put a node into maintenance.
    ///
    /// Its groups are switched over first. The node still votes, but cannot become primary until `hotspare back`, even
    /// after a reboot. The command warns if shutting the node down would stop a service.
    Out {
        /// The node [default: this one].
        node: Option<String>,
        /// Change nothing; print a warning and exit with status 1 if shutting this node down would stop a service.
        #[arg(long)]
        check: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Return a node from maintenance.
    Back {
        /// The node [default: this one].
        node: Option<String>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Predict the effect of a failure.
    ///
    /// Simulates the daemons' rules to show the new primary, the units that stop and start, the outage and the effect
    /// on data.
    WhatIf {
        #[command(subcommand)]
        event: WhatIf,
    },
    /// Inject a fault and measure the outage.
    ///
    /// Runs on the live cluster, which must be healthy. Shows the plan and its risks, asks for confirmation, and waits
    /// for full recovery. Exits with status 1 if the drill is refused or the outage exceeds the group's budget plus its
    /// start time.
    Drill(Drill),
    /// Compare the services' files between the candidates.
    ///
    /// Lists configuration files that differ and data that is not replicated, and exits with status 1 if there are any.
    /// With hotspare-footprint.service enabled, `hotspare status` reports them too.
    Drift(Drift),
    /// Run a group on each standby, then switch back.
    ///
    /// Exits with status 1 if the group does not start there, listens on other ports or creates new data directories.
    Rehearse(GroupCommand),
    /// Serve org.hotspare.Control1 on the system bus (hotspare-control.service).
    #[command(hide = true)]
    ControlBus,
    /// Activate the configuration of this boot (hotspare-keep.service).
    #[command(hide = true)]
    Keep,
    /// Apply configuration changes to the running groups (hotspare-converge.service).
    #[command(hide = true)]
    Converge {
        /// Carry out one change of this group, as a member of it.
        group: Option<String>,
    },
    /// Check and record the state directories of a NixOS generation.
    #[command(hide = true)]
    State {
        #[arg(allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Print the beginning of a disk for the start check.
    #[command(hide = true)]
    ReadDisk { path: PathBuf, bytes: u32 },
    /// Give a group's services its host name (hotspare-hostname@.service).
    #[command(hide = true, subcommand)]
    Hostname(HostnameCommand),
    /// Gate the units that systemd has loaded as part of a group (hotspare-reconcile.service).
    #[command(hide = true)]
    Reconcile {
        /// Disable the groups' units and release their mount points, before hotspare is uninstalled.
        #[arg(long)]
        remove: bool,
    },
    /// Convert this node's state after an upgrade (hotspare-migrate.service).
    #[command(hide = true)]
    MigrateState {
        /// Reload systemd afterwards.
        #[arg(long)]
        reload: bool,
    },
    /// Show values derived from the configuration.
    Explain {
        #[command(subcommand)]
        what: Explain,
    },
    /// Show the steps and duration of a failover.
    ///
    /// Merges the journals of all nodes, which it reads over ssh.
    Timeline {
        #[arg(default_value = "default")]
        group: String,
        #[command(flatten)]
        named: GroupOption,
        /// Show the failover that started this epoch [default: the most recent one].
        #[arg(long, value_name = "N")]
        epoch: Option<u64>,
        /// List all failovers and switchovers. Each node records its last 100 promotions independently of the journal.
        #[arg(long, conflicts_with_all = ["epoch", "html"])]
        list: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        /// Also write an HTML report with a chart.
        #[arg(long, value_name = "FILE")]
        html: Option<PathBuf>,
    },
    /// Show cluster events from this node's journal.
    Events {
        /// Keep printing new events.
        #[arg(long, short)]
        follow: bool,
        /// Show only this group.
        #[arg(long)]
        group: Option<String>,
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
        /// Add an explanation to each event.
        #[arg(long, short = 'x')]
        explain: bool,
    },
}

impl Command {
    /// Returns whether it changes something, or would without `--dry-run`.
    #[must_use]
    pub fn is_change(&self) -> bool {
        use Command::*;
        match self {
            Setup(_) | Push { .. } | Apply { .. } | Force(_) | Dismiss(_) | Rehearse(_) => true,
            RotateKey { .. } | AddNode { .. } | RemoveNode { .. } | ReplaceNode { .. } => true,
            Dissolve { .. } | Export { .. } | Install { .. } | Keygen { .. } => true,
            Switchover { .. } | Stop(_) | Start(_) | Restart(_) => true,
            Pause { .. } | Resume { .. } | Back { .. } => true,
            Out { check, .. } => !check,
            Voters { nodes, .. } => !nodes.is_empty(),
            Config(it) => !matches!(it, ConfigCommand::List | ConfigCommand::Diff { .. }),
            Volume { command, .. } => !matches!(command, None | Some(VolumeCommand::List)),
            Drift(it) => it.accept || it.copy_from.is_some(),
            _ => false,
        }
    }
}

#[derive(Debug, clap::Args)]
pub struct Setup {
    /// All nodes, including this one, as ssh destinations such as alpha or admin@192.0.2.2. Each node is named
    /// after its host name. Nodes that have the units become candidates, and the others become witnesses. To add to a
    /// cluster, omit them and name only the addition.
    #[arg(value_name = "NODE")]
    pub nodes: Vec<String>,
    /// Floating address of the service, for example 192.0.2.10/24.
    #[arg(id = "address", long = "address", value_name = "ADDRESS/PREFIX")]
    pub addresses: Vec<IpNetwork>,
    /// Interface for addresses outside the nodes' subnets [default for a /32 or /128: that of the default route].
    #[arg(long, value_name = "NAME", requires = "address")]
    pub interface: Option<String>,
    /// Program that makes the provider deliver the addresses to the node that runs it. Without an address, it can
    /// update a DNS record.
    #[arg(long, value_name = "PROGRAM")]
    pub attach: Option<String>,
    /// Unit to make highly available, for example nginx.service. Repeat in start order. Given the main unit of an
    /// application, the command proposes the other units and the directories.
    #[arg(id = "unit", long = "unit", value_name = "UNIT", required_unless_present_any = ["address", "database", "adopt", "data"])]
    pub units: Vec<String>,
    /// Directory, unit or unlogged table that is not replicated, although the application seems to need it. The
    /// command refuses to leave other data behind.
    #[arg(long, value_name = "NAME")]
    pub exclude: Vec<String>,
    /// Database that replicates its own data, for example postgresql@17-main.service. The other nodes clone the
    /// one that has data, unless they already are its replicas.
    #[arg(long, value_name = "UNIT", conflicts_with_all = ["data", "by_hand"])]
    pub database: Option<String>,
    /// Make writes to the database wait rather than complete on one node alone.
    #[arg(long, requires = "database")]
    pub strict: bool,
    /// Copy the service's files from this node to the other candidates, now and after each change, and align the ids.
    #[arg(
        long,
        value_name = "NODE",
        requires = "unit",
        conflicts_with = "by_hand"
    )]
    pub copy_from: Option<String>,
    /// Take over from keepalived with its addresses, checks and scripts, and convert the DRBD resource below --data.
    #[arg(long, conflicts_with_all = ["by_hand", "database", "disk", "size"])]
    pub adopt: bool,
    /// Node that only votes.
    #[arg(id = "witness", long = "witness", value_name = "NODE")]
    pub witnesses: Vec<String>,
    /// Make every node a candidate, so that none of them only votes or keeps a service of its own.
    #[arg(long, conflicts_with = "witness")]
    pub all_candidates: bool,
    /// Longest failover time after a power cut, from 550ms to 66s [default: 2s]. Raise it for machines or networks
    /// that pause.
    #[arg(long, value_name = "DURATION")]
    pub outage_budget: Option<String>,
    /// Cluster name [default: the first unit that is not a database].
    #[arg(long, value_name = "TEXT")]
    pub name: Option<String>,
    #[command(flatten)]
    pub group: GroupOptions,
    #[command(flatten)]
    pub pair: PairOptions,
    #[command(flatten)]
    pub data: DataOptions,
    /// Show the plan without changing anything.
    #[arg(long)]
    pub dry_run: bool,
    /// Print manual instructions instead of using ssh.
    #[arg(long, conflicts_with = "data")]
    pub by_hand: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub yes: bool,
    /// Show every file, configuration line and step.
    #[arg(short, long)]
    pub verbose: bool,
}

#[derive(Debug, clap::Args)]
pub struct Force {
    /// Declare a powered-off node permanently lost. Repeat for each node.
    #[arg(long, value_name = "NODE", required_unless_present_any = ["back", "vote", "volume", "replica", "takeover_from", "older_service"])]
    pub lost: Vec<String>,
    /// Take over from a powered-off primary that is pinned or has manual failover. It rejoins when it boots.
    #[arg(long, value_name = "NODE", conflicts_with_all = ["lost", "back", "vote", "volume", "replica"])]
    pub takeover_from: Option<String>,
    /// Take over although the service address answers, for example through proxy ARP.
    #[arg(long, requires = "takeover_from")]
    pub ignore_address: bool,
    /// Show what would be lost without changing anything.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub yes: bool,
    /// Promote this node's outdated replica when no in-sync replica is left. Writes that it missed are lost.
    /// Applies to all volumes of the group.
    #[arg(long, value_name = "VOLUME", conflicts_with_all = ["lost", "back", "vote"])]
    pub volume: Option<String>,
    /// Promote this node's outdated `replica` unit of GROUP when no in-sync replica is left. Writes that it missed
    /// are lost.
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["lost", "back", "vote", "volume"])]
    pub replica: Option<String>,
    /// Start this node's packages of GROUP although the lost primary had newer ones, which may have migrated the data.
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["lost", "back", "vote", "volume", "replica", "takeover_from"])]
    pub older_service: Option<String>,
    /// Let a lost node rejoin after it was reinstalled. It does not vote yet.
    #[arg(long, value_name = "NODE", conflicts_with_all = ["lost", "vote"])]
    pub back: Option<String>,
    /// Restore this node's vote after it has rejoined and caught up.
    #[arg(long, conflicts_with = "lost")]
    pub vote: bool,
    /// Reason to record in the configuration and the journal.
    #[arg(long, value_name = "TEXT", required_unless_present_any = ["back", "vote", "takeover_from", "dry_run"])]
    pub reason: Option<String>,
}

#[derive(Debug, clap::Args)]
pub struct Notify {
    /// Run the hook once with the event "test".
    #[arg(long)]
    pub test: bool,
    /// Events to report [default: all].
    #[arg(long, value_name = "EVENT", value_delimiter = ',', value_parser = ["moved", "down", "degraded", "back"])]
    pub on: Vec<String>,
    /// Start the oneshot unit NAME.service instead. It reads the event with
    /// EnvironmentFile=/run/hotspare-notify-%N/event.env (see hotspare-notify@NAME.service). Requires root.
    #[arg(long, value_name = "NAME", value_parser = parse_service)]
    pub unit: Option<String>,
}

#[derive(Debug, clap::Args)]
pub struct Drill {
    /// Fault to inject on the primary.
    #[arg(value_name = "WHAT", required_unless_present = "list")]
    pub what: Option<Fault>,
    #[arg(default_value = "default")]
    pub group: String,
    #[command(flatten)]
    pub named: GroupOption,
    /// Endpoint to poll [default: the target of the group's probes, or its address and listening port].
    #[arg(long, value_name = "URL|ADDRESS:PORT")]
    pub client: Option<String>,
    /// Show the plan without changing anything.
    #[arg(long, conflicts_with_all = ["json", "list"])]
    pub dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub yes: bool,
    /// Run /etc/hotspare/notify with the event "drill" if the drill fails or is refused.
    #[arg(long)]
    pub notify: bool,
    /// List the results of the drills run from this node.
    #[arg(long, conflicts_with_all = ["what", "client", "yes", "notify"])]
    pub list: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Fault {
    /// Switch the group over, and back again if it was on its preferred node.
    Switchover,
    /// Reset the machine without a shutdown.
    Power,
    /// Block the cluster's links temporarily.
    Link,
    /// Kill hotspare-leased. This must not cause a failover.
    Daemon,
    /// Stall the disks of the group's volumes temporarily.
    Disk,
}

#[derive(Debug, Subcommand)]
pub enum WhatIf {
    /// These nodes lose power.
    Lost {
        #[arg(value_name = "NODE", required = true)]
        nodes: Vec<String>,
    },
    /// These nodes are partitioned from the cluster but keep running.
    CutOff {
        #[arg(value_name = "NODE", required = true)]
        nodes: Vec<String>,
    },
    /// The volume disks on this node stop responding.
    Stalled { node: String },
    /// An operator switches this group over.
    Switchover {
        #[arg(default_value = "default")]
        group: String,
        #[command(flatten)]
        named: GroupOption,
    },
    /// A service of this group fails permanently on the primary.
    Fails {
        #[arg(default_value = "default")]
        group: String,
        #[command(flatten)]
        named: GroupOption,
    },
}

impl WhatIf {
    /// Returns the nodes that become unreachable.
    pub fn lost_nodes(&self) -> &[String] {
        match self {
            WhatIf::Lost { nodes } | WhatIf::CutOff { nodes } => nodes,
            _ => &[],
        }
    }
}

#[derive(Debug, Subcommand)]
pub enum Explain {
    /// Show the timeouts derived from each group's outage budget.
    Timing {
        #[arg(long, value_name = "FILE", default_value = PATH)]
        config: PathBuf,
    },
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let span = hotspare_config::parse_duration(text).filter(|span| !span.is_zero());
    span.ok_or_else(|| "expected a number and a unit, for example 10s".into())
}

/// Parses a service name and strips its suffix.
fn parse_service(text: &str) -> Result<String, String> {
    let name = text.strip_suffix(".service").unwrap_or(text);
    let plain = name
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "-_.@".contains(letter));
    (plain && !name.is_empty())
        .then(|| name.to_owned())
        .ok_or_else(|| "expected a service name, for example page".into())
}
