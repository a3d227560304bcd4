//! Communication between the programs on one node, without D-Bus: control sockets (one JSON object per line), the lease
//! page and files under /run.
//!
//! Every user may query the status. Other requests need root, which is checked with peer credentials.

pub mod activation;
pub mod calls;
mod client;
pub mod data_change;
pub mod deployment;
pub mod gate_files;
pub mod health;
pub mod listener;
pub mod mount_point;
pub mod moves;
pub mod page;
pub mod pin_file;
pub mod reachability;
pub mod replica;
pub mod status;
pub mod stop_retry;
pub mod strays;
pub mod timers;
pub mod unfinished;
pub mod volume_facts;

pub use client::{Client, ControlError, connect_with_timeout, wait_readable};
use hotspare_core::eligibility::Reason;
use hotspare_os::paths::ARBITER;
use serde::{Deserialize, Serialize};
pub use status::lease::{
    CandidateSummary, FenceStatus, FenceTest, GroupStatus, NodeStatus, PinSummary, Role,
    VoterSummary,
};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// The error for a configuration whose voter list differs from the registers (V5).
pub const OTHER_VOTERS: &str = "other voters: this node's /etc/hotspare/cluster.kdl lists different voters than the cluster uses, so it can neither \
     become primary nor vote. Give it the configuration of a working node and run `hotspare apply` here (see Change the voters in nodes.md)";
/// Maximum line length in bytes. Unprivileged users are limited to [`listener::USER_LINE_MAX`].
pub const LINE_MAX: usize = 256 * 1024;

/// A file that triggers a path unit to start the primary role (`take`), stop it (`yield`) or fence a node (`fence`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trigger(PathBuf);

impl Trigger {
    /// Names the trigger for a group or node. Each has its own directory; see [`STALE`].
    #[must_use]
    pub fn new(about: &str, what: &str) -> Trigger {
        Trigger(
            Path::new(hotspare_os::paths::ORDERS)
                .join(format!("{about}.{what}"))
                .join("given"),
        )
    }

    /// Creates the directory, so that systemd watches it instead of a parent.
    pub fn prepare(&self) -> io::Result<()> {
        let directory = self.0.parent().unwrap_or(&self.0);
        std::fs::create_dir_all(directory).map_err(|error| write_error(directory, &error))
    }

    /// Sets the trigger.
    pub fn set(&self) -> io::Result<()> {
        self.fire_with("")
    }

    fn fire_with(&self, text: &str) -> io::Result<()> {
        self.prepare()?;
        std::fs::write(&self.0, text).map_err(|error| write_error(&self.0, &error))
    }

    #[must_use]
    pub fn is_set(&self) -> bool {
        self.0.exists()
    }

    /// Clears the trigger if it is set.
    pub fn clear(&self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

/// Returns the file with which root confirms to a waiting voter that the other node of its manual pair is off (P10).
/// The voter removes it.
#[must_use]
pub fn resume_request(cluster: &str, group: &str) -> PathBuf {
    Path::new(ARBITER)
        .with_file_name(cluster)
        .join(format!("{group}.resume"))
}

fn write_error(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(
        error.kind(),
        format!("cannot write {}: {error}", path.display()),
    )
}

/// The [`Trigger`] that is set while a node of an address pair does not hear its peer.
pub const TAKEOVER: &str = "takeover";
/// Why a node in maintenance is ineligible.
pub const OUT: &str = "out for maintenance until `hotspare back`";

/// A request on a control socket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
pub enum ControlRequest {
    Status,
    /// Requests the lease for a gate or `hotspare-lease hold`. The reply is [`ControlReply::Held`] or
    /// [`ControlReply::Refused`], and the connection stays open while the gate runs. With `ask`, a live holder is asked
    /// to hand over.
    Attach {
        group: String,
        ask: bool,
        wait: bool,
    },
    /// Sent by a gate or `hotspare-lease hold` after the daemon has restarted, to keep its lease term. The reply is
    /// [`ControlReply::Held`] or [`ControlReply::Error`].
    Reattach {
        group: String,
        incarnation: IncarnationJson,
    },
    /// Sent by a volume's device server, with the result of its previous flush. The reply is [`ControlReply::Flush`],
    /// when the next planned handover begins.
    AwaitFlush {
        group: String,
        flushed: Option<bool>,
    },
    /// All units of the primary role have started.
    Up {
        group: String,
    },
    /// The stop proof: nothing of this lease term runs here any more.
    Emptied {
        group: String,
        proof: StopProof,
    },
    /// A service failed permanently. `what` names the unit and its result, if known.
    GiveUp {
        group: String,
        #[serde(default, skip_serializing_if = "String::is_empty")]
        what: String,
    },
    Switchover {
        group: String,
        to: Option<String>,
    },
    /// Follows the start of the role on `node`, by default the holder, after a [`ControlRequest::Switchover`].
    /// [`ControlReply::Start`] is sent on every change until the outcome is final.
    Start {
        group: String,
        node: Option<String>,
    },
    /// None of the group's addresses answers at the moment.
    Vacant {
        group: String,
    },
    /// The result of an uplink probe, valid while the connection is open.
    Uplink {
        group: String,
        good: bool,
    },
    /// The result of the group's `check` with this one-based number, valid while the connection is open.
    Check {
        group: String,
        number: usize,
        failure: Option<String>,
    },
    /// Replaces the eligibility problems that this client reports. They are valid while the connection is open.
    Reasons {
        group: String,
        reasons: Vec<Reason>,
    },
    /// Replaces the footprint monitor's advisory findings, and sends its messages to the other candidates. The reply is
    /// [`ControlReply::Footprint`].
    Footprint {
        group: String,
        notices: Vec<String>,
        /// The findings that degrade the group.
        #[serde(default)]
        faults: Vec<String>,
        /// Describes work that the group runs outside its gate.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        escape: Option<String>,
        send: Vec<Vec<u8>>,
    },
    /// Replaces the reasons of hotspare-converge.service, and sends its report to the other candidates. The reply is
    /// [`ControlReply::Deployment`].
    Deployment {
        group: String,
        reasons: Vec<Reason>,
        report: String,
    },
    /// Extends the current lease term to these resources. The reply is a refusal until a majority has granted them.
    Cover {
        group: String,
        resources: Vec<u64>,
    },
    /// Addresses that cannot be added on this node, with causes. Valid while the connection is open.
    Unclaimed {
        group: String,
        what: Vec<String>,
        /// Addresses that another host also uses.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[serde(rename = "rivals")]
        conflicts: Vec<String>,
    },
    /// Queries the TCP connections that the previous primary announced. The reply is [`ControlReply::Connections`].
    Connections {
        group: String,
    },
    /// A fence action starts; its proof will cover the incarnation known now. The connection stays open, and a
    /// disconnect counts as failure.
    Fence {
        node: String,
    },
    /// The result of the fence action: a `hotspare_config::Proof`, or `None` on failure.
    Fenced {
        proof: Option<String>,
    },
    /// Reports the state of a local replica and subscribes to [`ControlReply::Copies`]. The replica counts as unusable
    /// once the connection closes.
    Volume {
        group: String,
        volume: String,
        born: bool,
        fit: bool,
        /// The primary's disk stalls, so it asks for `may_fail_over`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        stalled: bool,
    },
    /// Requests a new in-sync set (`hotspare_volume::InSyncRequests`) on the [`ControlRequest::Volume`] connection.
    /// `set_request` is an increasing sequence number.
    InSync {
        group: String,
        volume: String,
        epoch: u64,
        #[serde(rename = "wish")]
        set_request: u64,
        set: Vec<String>,
        /// The checkpoint that all in-sync replicas have stored.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        noted: Option<u64>,
    },
    /// Reports resync progress (`None` when finished) on the [`ControlRequest::Volume`] connection. It has no reply,
    /// and is sent only to lease clients that support `noted`.
    CatchingUp {
        group: String,
        volume: String,
        copy: Option<ResyncSummary>,
    },
    /// Reads or changes the state of a group's `replica` unit. The reply is [`ControlReply::Replica`].
    Replica {
        group: String,
        action: replica::ReplicaAction,
    },
    Pause {
        on: bool,
    },
    PauseGroup {
        group: String,
        on: bool,
    },
    /// Stops the group on all nodes, or lets it start again.
    Stop {
        group: String,
        on: bool,
    },
    /// Pauses, and asks the primaries to pin themselves. [`GroupStatus::pin`] shows the progress.
    Pin,
    /// An operator confirms that the node `from` is off. The reply is that of a [`ControlRequest::Switchover`].
    Takeover {
        group: String,
        from: String,
    },
    /// Reports that [`OUT_FILE`] was created or removed.
    Out {
        on: bool,
    },
    /// Loads the active configuration. If that needs a new instance, the reply precedes it.
    Reconfigure,
    /// Streams events, one per line, until the client disconnects.
    Listen,
}

impl calls::RequestType for ControlRequest {
    type Answer = ControlReply;

    fn error_reply(reason: String) -> ControlReply {
        ControlReply::Error {
            reason,
            denied: false,
        }
    }

    fn is_cancellable(&self) -> bool {
        !matches!(
            self,
            ControlRequest::Up { .. }
                | ControlRequest::Emptied { .. }
                | ControlRequest::GiveUp { .. }
                | ControlRequest::Fenced { .. }
        )
    }
}

/// The progress of a resyncing replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResyncSummary {
    pub node: String,
    /// The share of the volume that is up to date.
    pub percent: u8,
    pub seconds_left: Option<u32>,
}

/// An incarnation, encoded as strings because JSON numbers cannot hold 64 bits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncarnationJson {
    pub boot: String,
    pub nonce: String,
}

/// The gate's stop proof: which incarnation ended, and how.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopProof {
    #[serde(rename = "life")]
    pub incarnation_id: IncarnationJson,
    pub how: GateExit,
}

/// How a gate ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GateExit {
    Stopped,
    Died,
    Expired,
}

/// A reply on a control socket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "kebab-case")]
pub enum ControlReply {
    /// Asks a device server to flush its volume.
    Flush,
    /// The messages of other footprint monitors since the last request, each with its sender.
    Footprint {
        received: Vec<(String, Vec<u8>)>,
    },
    Deployment {
        /// The current report of each other candidate that sends one.
        reports: Vec<(String, String)>,
        /// The parts of the group that the lease client treats as held back.
        held_back: std::collections::BTreeSet<String>,
    },
    Done {
        text: String,
    },
    Held {
        epoch: u64,
        #[serde(rename = "life")]
        incarnation_id: IncarnationJson,
    },
    /// `retry` means that the same request may succeed later.
    Refused {
        reason: String,
        retry: bool,
    },
    /// The in-sync set that the voters agreed on, sent while this node holds the lease. 64-bit values are strings.
    Copies {
        epoch: u64,
        /// The last [`ControlRequest::InSync`] processed on this connection, or 0.
        #[serde(rename = "wish")]
        set_request: u64,
        generation: String,
        /// Each of these must have a write before it is acknowledged.
        acks: Vec<String>,
        /// The recorded in-sync set.
        chosen: Vec<String>,
        /// The checkpoint that the voters have recorded.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        noted: Option<u64>,
        /// A volume is `stalled`, and another node would take over.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        may_fail_over: Option<bool>,
    },
    /// `state` is "starting", followed by "up", "failed" or "unknown" (`node` is unreachable).
    /// `units` lists the starting or failed units, if known.
    Start {
        node: String,
        epoch: u64,
        state: String,
        units: String,
    },
    /// Pairs of local and remote socket addresses.
    Connections {
        all: Vec<(SocketAddr, SocketAddr)>,
    },
    Replica(Box<replica::ReplicaRecord>),
    Status(Box<NodeStatus>),
    Error {
        reason: String,
        denied: bool,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_one_json_object_each() {
        let ask = ControlRequest::Switchover {
            group: "default".into(),
            to: None,
        };
        assert_eq!(
            serde_json::to_string(&ask).unwrap(),
            r#"{"op":"switchover","group":"default","to":null}"#
        );
        let unknown = serde_json::from_str::<ControlRequest>(r#"{"op":"explode"}"#)
            .unwrap_err()
            .to_string();
        assert!(unknown.contains("expected one of"), "{unknown}");
        assert!(
            serde_json::from_str::<ControlRequest>(r#"{"op":"pause","on":true,"force":1}"#)
                .is_err()
        );
    }

    #[test]
    fn trigger_paths_are_stable() {
        let files = ["take", "yield", "fence"]
            .map(|what| Trigger::new("default", what).0.display().to_string());
        assert_eq!(
            files,
            ["take", "yield", "fence"]
                .map(|what| format!("/run/hotspare/orders/default.{what}/given"))
        );
    }
}
