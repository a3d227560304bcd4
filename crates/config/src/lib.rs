//! Parses and validates the cluster configuration, returning a [`Config`] or every error in the file.
//!
//! ```text
//! bytes --encoding--> text --syntax--> KDL document --schema--> raw values --rules--> Config
//! ```
//! Each stage reports errors with a location, a cause and a suggested fix.
#![forbid(unsafe_code)]

mod addresses;
mod backups;
mod characters;
mod declared_storage;
mod digest;
mod disks;
mod encoding;
mod excerpt;
mod fences;
mod fields;
mod keys;
mod keywords;
pub mod limits;
mod links;
mod list_limits;
mod load;
mod locations;
mod other_formats;
mod own_units;
mod pair;
pub mod parts;
mod placement;
mod ports;
mod probes;
mod problem;
mod quantities;
mod quorum_disks;
mod replica;
mod resources;
mod routing;
mod rules;
mod schema;
mod stack;
mod suspension;
pub mod sync_paths;
mod syntax;
mod volumes;
mod voters;

pub use backups::Backup;
pub use digest::{derived_lines, digest};
pub use disks::{Mount, unit_of_path};
pub use encoding::{decode, read};
pub use hotspare_core::quorum_override::QuorumOverride;
pub use keys::parse_key;
pub use keywords::ALL as KEYWORDS;
pub use links::Link;
pub use load::{LoadError, load, load_from};
pub use locations::{is_system_directory, is_volatile};
pub use own_units::is_own_unit;
pub use pair::WITH_UNITS;
pub use ports::keep_volume_ports;
pub use problem::{Problem, Problems};
pub use quantities::{parse_bytes, parse_duration, parse_interval};
pub use quorum_disks::QuorumDisk;
pub use replica::{ADAPTERS, PAIR_ADAPTERS, Replica};
pub use resources::MovedResource;
pub use routing::{Attach, Route};
pub use stack::{BindMount, LogicalVolume, Stack};
pub use syntax::quoted;
pub use syntax::standardize;
pub use voters::VoterLines;

use hotspare_core::heartbeat::HeartbeatTimes;
use hotspare_core::voter_change::VoterChange;
use hotspare_core::{Epoch, GroupId, NodeId, Timetable};
use ipnetwork::IpNetwork;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

/// The default path of the configuration.
pub const PATH: &str = "/etc/hotspare/cluster.kdl";
/// The default heartbeat UDP port. The arbiter uses the next port, and the lease client the one after that.
pub const PORT_DEFAULT: u16 = 7400;

/// The watchdog timeout of the arbiter and the lease client, as set in units/system.
pub const DAEMON_WATCHDOG: Duration = Duration::from_secs(5);

/// A validated cluster configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    pub cluster: String,
    pub port: u16,
    pub nodes: Vec<Node>,
    /// The shared disks that can be voters.
    pub quorum_disks: Vec<QuorumDisk>,
    /// The voters that lease clients use: those of a change's current stage, excluding nodes that were declared lost.
    pub voters: Vec<String>,
    /// The number of planned changes that led to `voters`.
    pub voters_generation: u32,
    /// The `voters` line has `failover`. See [`Config::is_manual_pair`].
    pub manual_failover: bool,
    /// Its value is `"address"` or [`WITH_UNITS`].
    pub address_failover: bool,
    /// Its value is [`WITH_UNITS`].
    pub allows_split: bool,
    /// The current or latest planned change of the voters.
    pub voter_change: Option<VoterChange>,
    pub voter_lines: VoterLines,
    /// Set if an operator forced the cluster to continue without a quorum.
    pub forced: Option<QuorumOverride>,
    pub groups: Vec<Group>,
    /// The regular backups, by volume. They are not part of the groups, because no running unit depends on them.
    pub backups: BTreeMap<String, Backup>,
    pub heartbeat: HeartbeatTimes,
    /// A shared disk that serves as an additional heartbeat path.
    pub disk: Option<PathBuf>,
    /// The [`digest()`] of the source text, which identifies a version of the file.
    pub digest: u64,
    /// The digest of the settings, by which nodes compare their configurations.
    pub settings: u64,
}

/// A cluster member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub name: String,
    pub id: NodeId,
    pub key: [u8; 32],
    /// One address or name for each network that it shares with its peers.
    pub links: Vec<Link>,
    /// The methods that peers use to fence it.
    pub fences: Vec<Fence>,
    /// The maximum number of groups for which it is primary at once. `None` means unlimited.
    pub room: Option<usize>,
    /// The ssh destination that cluster-wide commands try before the node's name.
    pub ssh: Option<String>,
}

/// A method of fencing a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    pub kind: FenceKind,
    /// All methods of a level must succeed. Otherwise, the next level is tried.
    pub level: u8,
    /// The timeout for each action.
    pub timeout: Duration,
    /// The fence agent's parameters.
    pub options: BTreeMap<String, String>,
    /// Secret parameters, mapped to the systemd credentials that hold their values.
    pub secrets: BTreeMap<String, String>,
}

/// The mechanism of a fence method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FenceKind {
    /// A ClusterLabs fence agent, given by name or absolute path.
    Agent(String),
    /// A program and its arguments. The action is appended as the last argument.
    Run(Vec<String>),
    /// A poison pill on the heartbeat disk, which makes the node reset itself.
    Pill,
}

/// Evidence that a node was fenced, strongest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FenceProofKind {
    /// Every device of a level reported afterwards that the power is off.
    PowerOff,
    /// The node reset itself on a poison pill and confirmed this after rebooting.
    Reset,
    /// An operator confirmed that the node is off.
    Human,
}

impl FenceProofKind {
    /// Every kind of proof.
    pub const ALL: [FenceProofKind; 3] = [
        FenceProofKind::PowerOff,
        FenceProofKind::Reset,
        FenceProofKind::Human,
    ];

    /// Returns the name used in the configuration and the journal.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            FenceProofKind::PowerOff => "power-off",
            FenceProofKind::Reset => "reset",
            FenceProofKind::Human => "human",
        }
    }

    #[must_use]
    pub fn from_name(word: &str) -> Option<FenceProofKind> {
        FenceProofKind::ALL
            .into_iter()
            .find(|proof| proof.as_str() == word)
    }
}

/// A set of units, addresses and storage that fails over together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    pub name: String,
    pub id: GroupId,
    /// The nodes that can become primary, in order of preference.
    pub candidates: Vec<String>,
    /// The longest outage that a power failure may cause, excluding the service's own start-up time.
    pub outage_budget: Duration,
    pub timetable: Timetable,
    pub failback: bool,
    /// Whether an unhealthy node is ineligible and gives up the primary role.
    pub health_moves: bool,
    /// Whether a hung server counts as a failure. Otherwise it only causes a warning.
    pub fails_over_on_hang: bool,
    /// How long a server that has clients may go without progress.
    pub busy_timeout: Duration,
    pub boot_grace: Duration,
    pub hold_down: Duration,
    /// The maximum number of automatic takeovers per node and hour. Zero means unlimited.
    pub moves_per_hour: usize,
    pub addresses: Vec<Address>,
    /// Whether the addresses are added before the units start, instead of afterwards.
    pub addresses_first: bool,
    /// Whether `on-quorum-loss` is "suspend". See [`Config::suspends`].
    pub wants_suspension: bool,
    /// Whether the footprint monitor runs, and its serious findings degrade the group.
    pub enforces_footprint: bool,
    /// The files and directories that the standbys copy from the primary.
    pub sync_paths: Vec<String>,
    /// The host name that the group's services see on every node.
    pub hostname: Option<String>,
    /// The user's units that run on the primary, started in this order and stopped in reverse.
    pub units: Vec<String>,
    /// Health checks of the service.
    pub probes: Vec<Probe>,
    /// Connectivity checks that run on every candidate. One success is sufficient.
    pub uplinks: Vec<Probe>,
    /// Checks that run on every candidate. A node is eligible only while all of them pass.
    pub checks: Vec<Probe>,
    /// The user's units that run on the standby.
    pub standby_units: Vec<String>,
    /// A program that directs the clients to the primary without an address, as through DNS.
    pub attach: Option<Attach>,
    /// The replicated volumes.
    pub volumes: Vec<Volume>,
    /// The service that replicates its own data and runs in both roles.
    pub replica: Option<Replica>,
    /// The generation of data that the group had before its last volume or its replica unit was removed.
    pub removed_data: Option<u64>,
    /// The group has a `removed-data` line. Beside other volumes, it leaves the in-sync set alone.
    pub has_removed_data: bool,
    /// The fencing proofs that end a lease early. Defaults to all.
    pub proofs: Vec<FenceProofKind>,
    /// Disks that all candidates see, and that only the primary may write to.
    pub shared: Vec<SharedDisk>,
    /// The group that this one is colocated with.
    pub follows: Option<String>,
    /// Groups that should run on other nodes. An empty list means all groups.
    pub apart: Option<Vec<String>>,
    /// Groups with a higher priority are placed first when capacity is short.
    pub priority: i32,
    /// The node whose local data is copied to a new directory of a volume, if several have some or one is unreachable.
    pub import_from: Option<String>,
    /// What [`Group::without`] has removed.
    pub held_back: parts::Parts,
}

/// A whole disk on a SAN: iSCSI, Fibre Channel, NVMe over fabrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedDisk {
    pub device: PathBuf,
    /// The file system on it.
    pub mount: Option<Mount>,
}

/// A block device with a replica on each candidate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    pub name: String,
    /// Identifies the volume on disk and on the wire.
    pub id: u64,
    /// The TCP port for replication.
    pub port: u16,
    /// The backing storage of each candidate's replica.
    pub backings: BTreeMap<String, BackingConfig>,
    /// The interface through which applications access the volume.
    pub frontend: Frontend,
    /// The file system on it.
    pub mount: Option<Mount>,
    /// LUKS, LVM and bind mounts.
    pub stack: crate::Stack,
    /// Data loss that an operator accepted with `hotspare force --volume`.
    pub abandon: Option<AbandonedGeneration>,
    /// Replicas that writes do not wait for.
    pub asynchronous: AsyncReplicas,
    /// It has a `create` line, so the nodes create their replicas themselves.
    pub is_declared: bool,
    /// The size of the backing files that they create or enlarge, in bytes.
    pub size: Option<u64>,
}

/// The backing storage of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackingConfig {
    /// A block device or a file.
    pub path: PathBuf,
    /// An external metadata file. By default, metadata is stored at the end of the backing device.
    pub metadata: Option<PathBuf>,
}

/// The asynchronous replicas of a volume and their lag limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AsyncReplicas {
    /// The nodes whose replicas are asynchronous. Usually empty.
    pub nodes: Vec<String>,
    /// A replica that lags by more than this time is disconnected and resynced later.
    pub lag: Duration,
    /// The same limit in bytes. The backlog is held in memory.
    pub lag_bytes: u64,
}

impl Volume {
    /// Returns the unit that provides the volume on the primary.
    #[must_use]
    pub fn unit(&self) -> String {
        format!("hotspare-volume@{}.service", self.name)
    }
}

/// An operator's decision to promote an out-of-date replica because no in-sync replica is left. The writes that it
/// missed are lost, and all other replicas are fully resynced.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct AbandonedGeneration {
    /// The abandoned data generation. The decision has no effect once a new generation exists.
    pub generation: u64,
    /// The node whose replica starts the next generation.
    pub to: String,
    pub reason: String,
    /// Orders the decisions of a group, because generations have no order. A line may omit it.
    pub count: u32,
}

impl AbandonedGeneration {
    /// The `reason` that `volume restore` writes in every release.
    pub const RESTORED: &str = "restored from a backup";

    #[must_use]
    pub fn is_restore(&self) -> bool {
        self.reason == Self::RESTORED
    }
}

/// The interface through which applications access a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Frontend {
    /// A block device: NBD, unless only ublk can show the volume's sector sizes or partitions on this kernel.
    Device,
    /// A block device of the kernel's ublk driver.
    Ublk,
    /// A block device of the kernel's NBD client.
    Nbd,
    /// No block device: only the unix socket, for QEMU and other NBD clients.
    Socket,
}

/// A periodic check of the service or of an uplink.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    pub kind: ProbeKind,
    pub interval: Duration,
    /// A check that takes longer fails.
    pub timeout: Duration,
    /// The number of consecutive successes that make the probe healthy.
    pub rise: u32,
    /// The number of consecutive failures that make the probe unhealthy.
    pub fall: u32,
    /// The user that runs an `exec` probe. `None` selects a dynamic user.
    pub user: Option<String>,
    /// What the failure of this `check` does to a node.
    pub effect: hotspare_core::eligibility::EligibilityImpact,
}

/// The protocol and target of a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeKind {
    /// Sends an ICMP echo request.
    Ping(IpAddr),
    /// Sends a GET request and expects a status from 200 to 399.
    Http(String),
    /// Opens a TCP connection.
    Tcp(SocketAddr),
    /// Runs a command and expects exit status 0.
    Exec(Vec<String>),
}

impl ProbeKind {
    /// Returns the kind and the target as `hotspare-probe` takes them.
    #[must_use]
    pub fn words(&self) -> (&'static str, Vec<String>) {
        match self {
            ProbeKind::Ping(address) => ("ping", vec![address.to_string()]),
            ProbeKind::Http(url) => ("http", vec![url.clone()]),
            ProbeKind::Tcp(address) => ("tcp", vec![address.to_string()]),
            ProbeKind::Exec(words) => ("exec", words.clone()),
        }
    }
}

/// A floating IP address, assigned to the primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub net: IpNetwork,
    /// The default interface.
    pub interface: String,
    /// Interface overrides by node name.
    pub interfaces: BTreeMap<String, String>,
    pub routes: Vec<Route>,
    pub attach: Option<Attach>,
}

impl Address {
    /// Returns the interface that carries the address on `node`.
    #[must_use]
    pub fn interface_on(&self, node: &str) -> &str {
        self.interfaces.get(node).unwrap_or(&self.interface)
    }
}

impl Group {
    /// Returns whether an adapter manages the group's replica, which needs the cluster's port for TCP too.
    #[must_use]
    pub fn has_adapter(&self) -> bool {
        self.replica.as_ref().is_some_and(|it| it.adapter.is_some())
    }

    /// Returns how long the primary's disk may stall while another node could take over. Disks retry for much longer
    /// before they report an error.
    #[must_use]
    pub fn disk_timeout(&self) -> Duration {
        self.outage_budget
            .max(hotspare_core::timetable::BUDGET_DEFAULT)
            + Duration::from_secs(3)
    }

    /// Returns the maximum time between two nodes detecting the same failure of an `uplink` or `check`.
    #[must_use]
    pub fn uplink_lag(&self) -> Duration {
        self.uplinks
            .iter()
            .chain(&self.checks)
            .map(|uplink| uplink.interval + uplink.timeout)
            .max()
            .unwrap_or_default()
    }

    /// Returns the group with the interface overrides of `node` applied.
    #[must_use]
    pub fn on(&self, node: &str) -> Group {
        let mut group = self.clone();
        for address in &mut group.addresses {
            address.interface = address.interface_on(node).to_owned();
            address.interfaces.clear();
        }
        group
    }

    /// The name of one of this group's units: plain for the group `default`, an instance for all others.
    #[must_use]
    pub fn unit_name(&self, stem: &str, kind: &str) -> String {
        match self.name.as_str() {
            "default" => format!("{stem}.{kind}"),
            name => format!("{stem}@{name}.{kind}"),
        }
    }

    /// Returns the path units through which systemd starts and stops the role. A lock has none.
    #[must_use]
    pub fn path_units(&self) -> Vec<String> {
        let stems = ["cluster-take", "cluster-yield"]
            .iter()
            .filter(|_| !self.is_lock());
        stems.map(|stem| self.unit_name(stem, "path")).collect()
    }

    /// Returns the unit that runs probe `n` (zero-based).
    #[must_use]
    pub fn probe_unit(&self, n: usize) -> String {
        self.unit_name(&format!("cluster-probe-{}", n + 1), "service")
    }

    /// Returns the unit that runs uplink check `n` (zero-based).
    #[must_use]
    pub fn uplink_unit(&self, n: usize) -> String {
        self.unit_name(&format!("cluster-uplink-{}", n + 1), "service")
    }

    /// Returns the unit that runs `check` number `n` (zero-based).
    #[must_use]
    pub fn check_unit(&self, n: usize) -> String {
        self.unit_name(&format!("cluster-check-{}", n + 1), "service")
    }

    /// Returns the unit that holds the reservation of shared disk `n` (zero-based) on the primary.
    #[must_use]
    pub fn disk_unit(&self, n: usize) -> String {
        self.unit_name(&format!("cluster-disk-{}", n + 1), "service")
    }

    /// Returns the unit that becomes active on a standby once shared disk `n` (zero-based) could be reserved there.
    #[must_use]
    pub fn disk_free_unit(&self, n: usize) -> String {
        self.unit_name(&format!("cluster-disk-free-{}", n + 1), "service")
    }

    /// Returns the volume, disk and mount units in start order.
    #[must_use]
    pub fn storage_units(&self) -> Vec<String> {
        let volumes = self.volumes.iter();
        let volumes = volumes.flat_map(|volume| {
            [Some(volume.unit()), volume.stack_unit()]
                .into_iter()
                .chain(volume.mounts().map(Mount::unit).map(Some))
        });
        let disks = self.shared.iter().enumerate();
        let disks = disks.flat_map(|(n, disk)| {
            [
                Some(self.disk_unit(n)),
                disk.mount.as_ref().map(Mount::unit),
            ]
        });
        volumes.chain(disks).flatten().collect()
    }

    /// Whether the group has no units or addresses. Such a group is a lock that only `hotspare-lease hold` acquires.
    #[must_use]
    pub fn is_lock(&self) -> bool {
        self.units.is_empty()
            && self.addresses.is_empty()
            && self.replica.is_none()
            && self.held_back.is_empty()
    }
}

impl Config {
    /// Parses and validates `text`. `name` is the file name shown in errors.
    ///
    /// Returns every error in the text.
    pub fn parse(name: &str, text: &str) -> Result<Config, Problems> {
        let mut repaired = syntax::repair(text);
        if let Some(problem) = other_formats::detect(text, &repaired) {
            return Err(Problems::new(name, text, vec![problem]));
        }
        let document = syntax::parse(text, &mut repaired);
        let mut problems = repaired.problems;
        let Some(document) = document.filter(|document| !document.nodes().is_empty()) else {
            if problems.is_empty() {
                problems.push(other_formats::empty_file());
            }
            return Err(Problems::new(name, text, problems));
        };
        let mut raw = schema::read(&document, &mut problems);
        list_limits::enforce(&mut raw, &mut problems);
        match rules::check(raw, text, &mut problems) {
            Some(config) if problems.is_empty() => Ok(Config {
                settings: digest::settings_digest(&document, text),
                ..config
            }),
            _ => Err(Problems::new(name, text, problems)),
        }
    }

    /// Returns the identifier of this cluster on the heartbeat disk.
    #[must_use]
    pub fn disk_id(&self) -> u64 {
        hotspare_core::id::fnv1a(self.cluster.as_bytes())
    }

    /// The node called `name`.
    #[must_use]
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name == name)
    }

    /// Whether the node was declared permanently lost and has not rejoined.
    #[must_use]
    pub fn is_lost(&self, name: &str) -> bool {
        self.forced
            .as_ref()
            .is_some_and(|forced| forced.is_excluded(name, &forced.back))
    }

    /// Returns the nodes that are not lost. Only these take part in the protocol.
    pub fn active_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| !self.is_lost(&node.name))
    }

    /// Returns the number of quorum overrides so far.
    #[must_use]
    pub fn era(&self) -> u32 {
        self.forced.as_ref().map_or(0, |forced| forced.count)
    }

    /// Returns the lower bound for new epochs. Lost nodes may have issued higher fencing tokens than the survivors
    /// know.
    #[must_use]
    pub fn epoch_floor(&self) -> Epoch {
        Epoch(u64::from(self.era()) << 32)
    }

    /// The name of the node or quorum disk with `id`.
    #[must_use]
    pub fn node_name(&self, id: NodeId) -> &str {
        let disk = self
            .quorum_disks
            .iter()
            .find(|disk| disk.id == id)
            .map_or("?", |disk| &disk.name);
        self.nodes
            .iter()
            .find(|node| node.id == id)
            .map_or(disk, |node| &node.name)
    }

    /// The group called `name`.
    #[must_use]
    pub fn group(&self, name: &str) -> Option<&Group> {
        self.groups.iter().find(|group| group.name == name)
    }

    /// Returns the shortest step of any group, from which network timeouts are derived.
    #[must_use]
    pub fn shortest_step(&self) -> Duration {
        self.groups
            .iter()
            .map(|group| group.timetable.step())
            .min()
            .unwrap_or(Duration::from_millis(100))
    }

    /// Returns the settings of the nodes and the voters alone.
    #[must_use]
    pub fn without_groups(&self) -> Config {
        Config {
            groups: Vec::new(),
            backups: BTreeMap::new(),
            digest: 0,
            settings: 0,
            ..self.clone()
        }
    }

    /// Ids of the voters.
    #[must_use]
    pub fn voter_ids(&self) -> Vec<NodeId> {
        self.voters
            .iter()
            .map(|name| NodeId::from_name(name))
            .collect()
    }

    /// Returns the nodes that have a fence method.
    pub fn fenceable(&self) -> impl Iterator<Item = &Node> {
        self.active_nodes().filter(|node| !node.fences.is_empty())
    }

    /// F3: whether the cluster has two voters that can fence each other, so that a fenced voter counts as granting.
    #[must_use]
    pub fn fence_votes(&self) -> bool {
        let can = |name: &String| self.node(name).is_some_and(|node| !node.fences.is_empty());
        self.has_two_voters() && !self.manual_failover && self.voters.iter().all(can)
    }

    /// The volume called `name`, and its group.
    #[must_use]
    pub fn volume(&self, name: &str) -> Option<(&Group, &Volume)> {
        self.volumes().find(|(_, volume)| volume.name == name)
    }

    /// Returns a digest of everything that the replication engine of the volume `name` reads from the configuration.
    #[must_use]
    pub fn engine_settings(&self, name: &str) -> Option<String> {
        let (group, volume) = self.volume(name)?;
        let peers = self
            .nodes
            .iter()
            .filter(|it| group.candidates.contains(&it.name));
        let peers: Vec<_> = peers.map(|it| (&it.name, it.key, &it.links)).collect();
        let cluster = (&self.cluster, &self.forced, &self.heartbeat);
        let settings = (
            cluster,
            &group.name,
            group.removed_data,
            group.disk_timeout(),
            volume,
            peers,
        );
        let text = format!("{} {settings:?}", env!("CARGO_PKG_VERSION"));
        Some(format!("{:016x}", digest(text.as_bytes())))
    }

    /// All volumes, each with its group.
    pub fn volumes(&self) -> impl Iterator<Item = (&Group, &Volume)> {
        self.groups
            .iter()
            .flat_map(|group| group.volumes.iter().map(move |volume| (group, volume)))
    }

    /// Returns the groups of which `node` is a candidate.
    pub fn groups_of<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a Group> {
        self.groups
            .iter()
            .filter(move |group| group.candidates.iter().any(|candidate| candidate == node))
    }
}
