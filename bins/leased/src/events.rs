//! The observations that the observers send to the main loop.

use crate::services::failure::FailureReport;
use crate::services::state::{Scan, Service};
use hotspare_core::Timestamp;
use hotspare_core::eligibility::Reason;
use hotspare_wire::ConnectionRange;
use std::collections::{BTreeMap, BTreeSet};

/// An observation about a group, sent to the main loop by an observer.
pub enum GroupEvent {
    Prerequisites(MissingPrerequisites),
    Start(StartEvidence),
    /// These units of the primary role have failed permanently.
    Failed(FailureReport),
    /// A unit of the primary role has changed its state.
    UnitState {
        unit: String,
        active: bool,
    },
    /// The services on which the group depends.
    Services(Vec<Service>),
    /// The services that make no progress, or why that is unknown.
    Scanned(Result<Scan, String>),
    /// The mount point of the group that is full, if any.
    FullMount(Option<String>),
    /// These units run outside the gate's control.
    Strays(Strays),
    /// The services whose stop commands have not finished.
    IncompleteStops(StopState),
    /// Whether the loaded units come from a configuration other than the active one.
    OutdatedUnits(bool),
    /// These interfaces of the group's addresses have no carrier.
    NoCarrier(BTreeSet<String>),
    /// Client connections to announce to the other candidates.
    Connections(Vec<ConnectionRange>),
    Health(NodeHealth),
    /// The lossy and slow links to the group's other nodes.
    BadLinks(Vec<Reason>),
    Accounts(Accounts),
}

impl GroupEvent {
    pub fn is_periodic(&self) -> bool {
        matches!(
            self,
            Self::Start(_) | Self::Connections(_) | Self::Accounts(_)
        )
    }
}

/// The standby prerequisites that this node does not meet.
#[derive(Default)]
pub struct MissingPrerequisites {
    /// Required units that are inactive: the standby target, path units and shared disk checks.
    pub inactive: Vec<String>,
    /// Units of the primary role that systemd cannot load.
    pub unloadable: Vec<String>,
    /// Missing interfaces.
    pub interfaces: Vec<String>,
    /// Failed `standby-unit`s. Their effect depends on the primary, so they do not count for `is_empty`.
    pub failed_standby_units: Vec<String>,
    /// A fence action could not start. The node remains eligible, because an operator can confirm one.
    pub cannot_fence: bool,
}

/// The result of one poll.
#[derive(Default)]
pub struct StartEvidence {
    pub problem: Option<Reason>,
    pub expires: Timestamp,
    /// The boot has not finished the jobs that the group is ordered after.
    pub is_booting: bool,
    /// The unit whose job keeps this node from becoming a standby.
    pub delays_standby: Option<String>,
    /// The unit outside the group whose job the starting primary role waits for.
    pub delays_primary: Option<String>,
}

/// Unit states confirmed by two consecutive scans.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Strays {
    /// Units that are running in any slice.
    pub running: BTreeSet<String>,
    /// Services that run, or would run, outside the group's slice.
    pub outside: BTreeSet<String>,
    /// Units that are starting.
    pub starting: BTreeSet<String>,
    /// Units that are stopping.
    pub stopping: BTreeSet<String>,
    /// Units that are not active, including those that are starting or stopping.
    pub stopped: BTreeSet<String>,
    /// All timer units of the group.
    pub timers: BTreeSet<String>,
}

/// The state of a group's services that clean up.
#[derive(Default)]
pub struct StopState {
    pub problems: Vec<Reason>,
    /// The active services with `RemainAfterExit=yes`.
    pub active: Vec<String>,
    pub retries: Vec<hotspare_ipc::strays::Recovery>,
}

/// The health of this node, as it concerns one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeHealth {
    /// The worst critical finding; empty if there is none.
    pub problem: String,
    /// Only the group's own storage is short of space, which it would be on any node.
    pub is_shared: bool,
    /// Why the findings may be incomplete. This never moves a group.
    pub monitor: Option<Reason>,
    /// The start check has not finished since the boot.
    pub is_unchecked: bool,
    /// What the start check has found, in either role. This never moves a group.
    pub start_problem: Option<String>,
    pub lacks_notifier: bool,
}

/// The user accounts of this node.
#[derive(Clone, Default)]
pub struct Accounts {
    /// Empty until /etc/passwd has been read.
    pub local: Uids,
    /// The unprivileged accounts that run the group's services here.
    pub in_use: Uids,
    /// NixOS declares them.
    pub are_declared: bool,
}

/// Uids by user name.
pub type Uids = BTreeMap<String, u32>;
