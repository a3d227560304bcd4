//! Reads and records the in-sync set of a group with a `replica` unit (U1 to U8 in docs/internals/protocol.md).

use crate::{Client, ControlError, ControlReply, ControlRequest};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The largest stamp that the voters can store.
pub const STAMP_MAX: u64 = (1 << 48) - 1;
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(3);

/// What a [`ControlRequest::Replica`] does before it returns the record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub enum ReplicaAction {
    Read,
    /// Proposes a set and a stamp. It has no effect unless `revision` is current, so that a delayed request cannot
    /// overtake a later one.
    Propose {
        epoch: u64,
        revision: u64,
        set: Vec<String>,
        stamp: u64,
    },
    /// Reports why the local replica cannot be promoted, if at all. Valid while the connection is open.
    Fitness {
        problem: Option<String>,
    },
    /// Reports the other replicas. Valid while the connection is open.
    Progress {
        peers: Vec<PeerProgress>,
    },
}

/// What this node knows about the in-sync set. Only on the primary is it certain to be current.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaRecord {
    pub node: String,
    pub holder: Option<String>,
    pub epoch: u64,
    pub quorum: bool,
    /// The data generation in hexadecimal; `None` if the voters have recorded none.
    pub generation: Option<String>,
    pub in_sync: Vec<String>,
    /// Every in-sync replica has stored this stamp or a later one.
    pub stamp: u64,
    /// The local replica starts a new generation, because of `first` or `hotspare force --replica`.
    pub initial: bool,
    /// The replica unit has processes in its slice.
    pub running: bool,
    /// This node holds the lease, and its open gate covers the replica unit.
    pub primary: bool,
    /// This node holds the lease, and no other set or stamp can still be chosen (U4).
    pub settled: bool,
    /// Counts the proposals on this node.
    pub revision: u64,
}

/// The state of another node's replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerProgress {
    pub node: String,
    pub state: SyncState,
    /// The amount of the primary's log that the replica has not applied; `None` if it is not connected.
    pub lag_bytes: Option<u64>,
    pub clone_percent: Option<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SyncState {
    InSync,
    CatchingUp,
    Cloning,
    Disconnected,
}

impl std::fmt::Display for PeerProgress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let state = match self.state {
            SyncState::InSync => "in sync",
            SyncState::CatchingUp => "catching up",
            SyncState::Cloning => "cloning",
            SyncState::Disconnected => "disconnected",
        };
        write!(f, "{}: {state}", self.node)?;
        self.clone_percent
            .map_or(Ok(()), |percent| write!(f, ", {percent} %"))?;
        self.lag_bytes.map_or(Ok(()), |bytes| {
            write!(f, ", lag {} KiB", bytes.div_ceil(1024))
        })
    }
}

/// What `hotspare-database inspect` reports about a database before `hotspare setup` changes anything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inspection {
    pub adapter: String,
    pub writable: bool,
    /// It has data that a user created.
    pub has_data: bool,
    /// Equal for a database and its replicas; empty if unknown.
    pub identity: String,
    /// It is cloned even if it is a replica already.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_clone: bool,
    /// The tables whose rows a restart under hotspare deletes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volatile_tables: Vec<String>,
    /// Settings that must be the same on all candidates.
    pub settings: BTreeMap<String, String>,
    /// Conditions that prevent the setup, each with its fix.
    pub problems: Vec<String>,
    /// Consequences that the operator should know.
    pub notes: Vec<String>,
}

/// Why a request failed. After any of these, the outcome of a proposal is unknown.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    #[error(transparent)]
    Control(#[from] ControlError),
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Denied(String),
    #[error("{0}")]
    Refused(String),
    #[error("the voters did not confirm the in-sync set in time; it may still be recorded")]
    Unconfirmed,
}

/// A connection to the lease client for one group.
pub struct ReplicaClient {
    client: Client,
    group: String,
}

impl ReplicaClient {
    /// Connects to the lease client.
    pub fn connect(group: &str) -> Result<ReplicaClient, ReplicaError> {
        let mut client = Client::leased()?;
        client.set_timeout(Some(REPLY_TIMEOUT))?;
        Ok(ReplicaClient {
            client,
            group: group.into(),
        })
    }

    /// Performs `action` and returns the record.
    pub fn call(&mut self, action: ReplicaAction) -> Result<ReplicaRecord, ReplicaError> {
        match self.client.call(&ControlRequest::Replica {
            group: self.group.clone(),
            action,
        })? {
            ControlReply::Replica(record) => Ok(*record),
            ControlReply::Refused { reason, .. } => Err(ReplicaError::Refused(reason)),
            ControlReply::Error {
                reason,
                denied: true,
            } => Err(ReplicaError::Denied(reason)),
            ControlReply::Error { reason, .. } => Err(ReplicaError::Invalid(reason)),
            other => Err(ReplicaError::Invalid(format!(
                "unexpected reply from hotspare-leased: {other:?}"
            ))),
        }
    }

    /// Returns the record. On the primary, it first waits up to `timeout` for the record to settle.
    pub fn read(&mut self, timeout: Duration) -> Result<ReplicaRecord, ReplicaError> {
        let began = Instant::now();
        loop {
            let record = self.call(ReplicaAction::Read)?;
            if record.settled || record.holder.as_ref() != Some(&record.node) {
                return Ok(record);
            }
            if began.elapsed() >= timeout {
                return Err(ReplicaError::Unconfirmed);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Records `set` and `stamp` with the voters. A stamp below the recorded one leaves it unchanged.
    ///
    /// Fails unless the set is chosen in `epoch` and no other proposal is open.
    pub fn record(
        &mut self,
        epoch: u64,
        set: &[String],
        stamp: u64,
        timeout: Duration,
    ) -> Result<ReplicaRecord, ReplicaError> {
        let revision = self.call(ReplicaAction::Read)?.revision;
        self.call(ReplicaAction::Propose {
            epoch,
            revision,
            set: set.to_vec(),
            stamp,
        })?;
        let record = self.read(timeout)?;
        if record.settled && record.epoch == epoch && record.revision == revision + 1 {
            return Ok(record);
        }
        Err(ReplicaError::Refused(
            "the lease ended, or another program proposed a set at the same time".into(),
        ))
    }
}
