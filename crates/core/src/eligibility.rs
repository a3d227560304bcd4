//! Why a node is not fully eligible to be primary.
//!
//! Each lease client computes its own reasons, acts on them and reports them to the other nodes. Commands only display
//! and evaluate these reports, so they cannot disagree with what the node does.

use crate::lease::{PhaseName, Status};
use serde::{Deserialize, Serialize};

/// The state of a candidate in a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CandidateCondition {
    Ready,
    Starting,
    #[serde(rename = "leads")]
    Primary,
    Stopping,
    /// The node is primary, but part of the group is not running.
    #[serde(rename = "lacks")]
    Incomplete,
    /// The node is not eligible.
    #[default]
    #[serde(other)]
    Unready,
}

impl CandidateCondition {
    const ALL: [CandidateCondition; 6] = [
        CandidateCondition::Unready,
        CandidateCondition::Ready,
        CandidateCondition::Starting,
        CandidateCondition::Primary,
        CandidateCondition::Stopping,
        CandidateCondition::Incomplete,
    ];

    /// Returns the name used in JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            CandidateCondition::Unready => "unready",
            CandidateCondition::Ready => "ready",
            CandidateCondition::Starting => "starting",
            CandidateCondition::Primary => "leads",
            CandidateCondition::Stopping => "stopping",
            CandidateCondition::Incomplete => "lacks",
        }
    }

    #[must_use]
    pub fn from_name(word: &str) -> Option<CandidateCondition> {
        CandidateCondition::ALL
            .into_iter()
            .find(|condition| condition.as_str() == word)
    }
}

/// What a [`Reason`] does to a node, in increasing severity. The numbers are part of the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EligibilityImpact {
    /// The problem is reported but does not affect failover.
    Warning = 0,
    /// The node receives no handover, but takes a free lease if no eligible node does.
    LastResort = 1,
    /// The node does not take over.
    Ineligible = 2,
}

macro_rules! causes {
    ($($(#[$attribute:meta])* $name:ident = $code:literal => $effect:ident,)*) => {
        /// The machine-readable kind of a [`Reason`]. The numbers are part of the wire format.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Cause {
            $($(#[$attribute])* $name = $code,)*
        }

        impl Cause {
            /// Decodes a cause. Codes of later releases become [`Cause::Other`].
            #[must_use]
            pub fn from_code(code: u8) -> Cause {
                match code {
                    $($code => Cause::$name,)*
                    _ => Cause::Other,
                }
            }

            fn default_effect(self) -> EligibilityImpact {
                match self {
                    $(Cause::$name => EligibilityImpact::$effect,)*
                }
            }
        }
    };
}

causes! {
    /// The node is out for maintenance.
    Out = 1 => Ineligible,
    /// Other groups use up the node's `room`.
    Full = 2 => Ineligible,
    Paused = 3 => Ineligible,
    NoQuorum = 4 => Ineligible,
    Backoff = 5 => Ineligible,
    TooManyFailovers = 6 => Warning,
    /// The generated units are older than the configuration.
    StaleUnits = 7 => Ineligible,
    /// A unit, interface or disk that a standby needs is missing.
    NotStandby = 8 => Ineligible,
    /// A local replica is unusable or not in sync.
    Replica = 9 => Ineligible,
    Uplink = 10 => LastResort,
    Unhealthy = 11 => Warning,
    CheckFailed = 12 => Ineligible,
    StandbyUnitFailed = 13 => Ineligible,
    ConfigDiffers = 14 => LastResort,
    UidDiffers = 15 => LastResort,
    /// An address is missing or in conflict.
    Address = 16 => Warning,
    /// Units of the group run without the primary role.
    Strays = 17 => Warning,
    /// A unit of the group is not running on the primary.
    UnitStopped = 18 => Warning,
    /// A unit of the group is not controlled by the gate.
    Ungated = 19 => Warning,
    /// Other nodes cannot reach this one on the service network.
    Unreachable = 20 => LastResort,
    /// Mounts or mappings from an earlier lease term remain on a volume.
    Leftovers = 21 => Ineligible,
    /// A link loses or delays packets.
    LinkQuality = 24 => Warning,
    /// A replica's disk delays writes.
    SlowDisk = 25 => Warning,
    /// The primary has come close to losing its lease.
    NearMiss = 26 => Warning,
    /// The database runs, but needs attention.
    Database = 27 => Warning,
    /// The service runs, but its clients fail.
    NotServing = 28 => Warning,
    /// Something that an operator should know, but that affects neither the service nor a failover.
    Notice = 29 => Warning,
    /// Two machines use the identity of one node.
    ClonedMachine = 30 => Warning,
    /// The node has booted without the addresses that it had, so it may be a copy.
    OtherMachine = 40 => Ineligible,
    /// An address, unit or disk of the group is still in use by another group.
    ResourceInUse = 22 => Ineligible,
    /// The stop command of a service has not finished since the last lease term.
    StopIncomplete = 23 => Ineligible,
    /// There is no recent evidence that systemd would start the primary role.
    StartBlocked = 31 => Warning,
    /// A service has just crashed, has lost its processes or leaves new clients waiting.
    ServiceFault = 35 => Warning,
    /// The node has promised not to take over without the voter of a pinned primary.
    Promised = 50 => Warning,
    /// The node is a primary that keeps its lease without a majority.
    Pinned = 51 => Warning,
    /// The service would lack data or files after a failover. This degrades the group, but not the node.
    Footprint = 60 => Warning,
    /// A replica had data that the primary lacks, and no operator has acknowledged that.
    Diverged = 75 => Warning,
    /// A unit would start work that the gate cannot stop.
    Escapes = 76 => Ineligible,
    /// A newer version of the service has used the data.
    OlderService = 77 => Ineligible,
    /// An operator has stopped the group.
    Stopped = 78 => Ineligible,
    /// A backup has failed or is overdue. This degrades the group, but not the node.
    Backup = 79 => Warning,
    /// A cause that this release does not know.
    #[serde(other)]
    Other = 0 => Warning,
}

/// Returns the causes that follow from the state of the lease alone. The lease client adds what it observes on its host.
pub fn lease_causes(status: &Status) -> impl Iterator<Item = Cause> + use<> {
    let is_standby = matches!(status.phase, PhaseName::Watching | PhaseName::Bidding);
    let lacks_data = status.unconfigured_data.is_some()
        || status.data.is_some_and(|data| !(data.fit && data.counts));
    let causes = [
        (Cause::NoQuorum, !status.quorum),
        (Cause::Stopped, is_standby && status.is_stopped),
        (Cause::Paused, is_standby && status.paused),
        (Cause::Backoff, is_standby && status.backoff_left.is_some()),
        (Cause::Replica, is_standby && lacks_data),
        (Cause::Uplink, !status.uplink),
        (
            Cause::TooManyFailovers,
            status.too_many_moves && status.phase == PhaseName::Held,
        ),
    ];
    causes
        .into_iter()
        .filter_map(|(cause, applies)| applies.then_some(cause))
}

/// Returns whether a node with these `reasons` is a standby without restrictions.
#[must_use]
pub fn is_eligible(status: &Status, reasons: &[Reason]) -> bool {
    status.standby && restriction(reasons).is_none()
}

/// One problem of a node in a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    pub cause: Cause,
    pub effect: EligibilityImpact,
    /// The explanation for people. Programs use the other fields.
    pub text: String,
    #[serde(flatten)]
    pub details: ReasonDetails,
}

/// The facts in the text of a [`Reason`] that status acts on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReasonDetails {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subcause: Option<Subcause>,
    /// The unit that has stopped, crashed or stalled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The command that shows or corrects the problem on its node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

/// Distinguishes problems that share a [`Cause`]. The numbers are part of the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Subcause {
    /// Another host has the address.
    AddressConflict = 1,
    /// The replica works, but is outdated.
    OutOfSync = 2,
    /// `hotspare volume repair` has stopped the services.
    Repair = 3,
    /// A subcause that this release does not know.
    #[serde(other)]
    Other = 255,
}

impl Reason {
    /// Creates a reason with the usual effect of `cause`.
    pub fn new(cause: Cause, text: impl Into<String>) -> Reason {
        Reason {
            cause,
            effect: cause.default_effect(),
            text: text.into(),
            details: ReasonDetails::default(),
        }
    }

    #[must_use]
    pub fn with_effect(self, effect: EligibilityImpact) -> Reason {
        Reason { effect, ..self }
    }

    #[must_use]
    pub fn with_subcause(mut self, subcause: Subcause) -> Reason {
        self.details.subcause = Some(subcause);
        self
    }

    #[must_use]
    pub fn with_unit(mut self, unit: &str) -> Reason {
        self.details.unit = Some(unit.into());
        self
    }

    /// Suggests `command`, and appends it to the text.
    #[must_use]
    pub fn with_command(mut self, command: impl Into<String>) -> Reason {
        let command = command.into();
        self.text = format!("{} ({command})", self.text);
        self.details.command = Some(command);
        self
    }

    #[must_use]
    pub fn has_subcause(&self, subcause: Subcause) -> bool {
        self.details.subcause == Some(subcause)
    }

    /// Returns whether this is only advice, which leaves the node healthy.
    #[must_use]
    pub fn is_advisory(&self) -> bool {
        !self.restricts()
            && matches!(
                self.cause,
                Cause::Footprint
                    | Cause::Backup
                    | Cause::NearMiss
                    | Cause::Notice
                    | Cause::TooManyFailovers
            )
    }

    /// Returns whether this is more than a warning.
    #[must_use]
    pub fn restricts(&self) -> bool {
        self.effect > EligibilityImpact::Warning
    }
}

/// Returns the most severe restriction among `reasons`, or `None` for an eligible node.
#[must_use]
pub fn restriction(reasons: &[Reason]) -> Option<EligibilityImpact> {
    reasons
        .iter()
        .filter(|reason| reason.restricts())
        .map(|reason| reason.effect)
        .max()
}

/// Joins the explanations of `reasons` into one line.
pub fn describe<'a>(reasons: impl IntoIterator<Item = &'a Reason>) -> String {
    reasons
        .into_iter()
        .map(|reason| reason.text.as_str())
        .collect::<Vec<_>>()
        .join("; ")
}
