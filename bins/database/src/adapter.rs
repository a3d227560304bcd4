//! The interface between the replication rules and one kind of database.

use crate::cluster::{GroupClient, Peer};
use crate::error;
use hotspare_core::eligibility::{Cause, EligibilityImpact, Reason};
use hotspare_ipc::replica::{Inspection, ReplicaRecord};
use hotspare_os::prelude::*;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// A server that takes longer than this to accept or refuse a local login hangs.
pub const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the local server may take to answer a query.
pub const LOCAL_TIMEOUT: Duration = Duration::from_secs(20);

/// The settings that must be the same on all candidates.
pub type Settings = BTreeMap<String, String>;

/// Builds a finding that degrades the group, but does not restrict this node.
pub fn finding(text: impl ToString) -> Reason {
    Reason::new(Cause::Database, text.to_string())
}

/// Builds a finding with which a standby takes over only if no other node can.
pub fn last_resort(role: Role, text: impl ToString) -> Reason {
    match role {
        Role::Primary => finding(text),
        _ => Reason {
            effect: EligibilityImpact::LastResort,
            ..finding(text)
        },
    }
}

/// Builds a finding that only informs the operator.
pub fn notice(text: String) -> Reason {
    Reason::new(Cause::Notice, text)
}

/// Ignores the numbers in the texts, which can change while a problem lasts.
pub fn is_same_problem(one: &str, other: &str) -> bool {
    let words = |text: &str| text.replace(|it: char| it.is_ascii_hexdigit(), "");
    words(one) == words(other)
}

#[derive(Clone, Copy)]
pub enum Role<'a> {
    Primary,
    /// A standby in the in-sync set of this primary.
    InSync(&'a Peer),
    Detached,
}

/// A counter that is stored with the data, and then recorded with the voters (U7).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub generation: String,
    pub number: u64,
}

/// The state of the local database.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// Changes with every start of the server.
    pub instance: String,
    pub writable: bool,
    /// The latest stamp that is visible to queries.
    pub stamp: Option<Stamp>,
    /// The log position that has been applied.
    pub applied: u64,
    /// Log has been received that is not applied yet.
    pub backlog: bool,
    /// It is executing a transaction of the backlog, so it makes progress even if `applied` does not change.
    pub applying: bool,
    /// It can apply more of the log only after a restart.
    pub needs_restart: bool,
    /// Identifies the connection on which the database is receiving the primary's log.
    pub stream: Option<String>,
    /// Why the database cannot apply the log that it has received.
    pub damage: Option<String>,
}

impl Observation {
    /// U7: returns whether the data is at least as recent as the stamp that the voters have recorded.
    pub fn has_stamp(&self, record: &ReplicaRecord) -> bool {
        let covers = |stamp: &Stamp| {
            Some(&stamp.generation) == record.generation.as_ref() && stamp.number >= record.stamp
        };
        record.stamp == 0 || self.stamp.as_ref().is_some_and(covers)
    }
}

/// A standby that is connected to the local primary.
#[derive(Clone, Debug, Default)]
pub struct Connection {
    pub node: String,
    /// The log position that it has stored durably.
    pub stored: u64,
    pub applied: u64,
    /// See [`Observation::applying`].
    pub applying: bool,
    pub lag_bytes: u64,
    /// The latest stamp that it has stored durably, from an adapter that cannot tell the log position of a stamp.
    pub stamp: Option<u64>,
}

/// The standbys as the primary sees them.
#[derive(Clone, Debug, Default)]
pub struct Replication {
    /// The end of the primary's log.
    pub position: u64,
    pub connections: Vec<Connection>,
    /// The nodes that are cloning, with their progress in percent.
    pub clones: Vec<(String, u8)>,
}

impl Replication {
    pub fn connection(&self, node: &str) -> Option<&Connection> {
        self.connections.iter().find(|standby| standby.node == node)
    }
}

/// The standbys that a write must reach before it is acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// Writes complete on the primary alone.
    None,
    /// No write completes.
    Forever,
    /// All of these nodes. The most recently added one is first.
    All(Vec<String>),
}

/// Operations on the local database. If the server restarts, the next operation fails, so that a caller never continues
/// with another instance unawares.
pub trait Adapter {
    /// Makes the next start read-only, and fails if the data is half repaired (U1, U8).
    fn prepare_start(&mut self, gate_is_open: bool) -> Result;
    /// Returns whether there is anything for [`Adapter::release`] to undo. Fails if the data is half repaired.
    fn is_managed(&self) -> Result<bool>;
    /// Undoes the adapter's settings while the server is stopped.
    fn release(&mut self) -> Result;
    fn observe(&mut self) -> Result<Observation>;

    /// Runs the checks of `hotspare setup`, which the monitor repeats.
    fn inspect(&mut self) -> Result<Inspection>;
    /// Returns the name and the value of the setting that lists the addresses to listen on.
    fn bind_setting(&self) -> Result<(&'static str, String)>;
    /// Returns whether the server accepts IPv4 on `::`, instead of setting `IPV6_V6ONLY`.
    fn is_dual_stack(&self) -> bool {
        false
    }
    /// Returns the port on which the server listens, without a query.
    fn port(&self) -> Result<u16>;
    /// Replaces the local session with a new one, and returns the port that the server uses.
    fn log_in(&mut self) -> Result<u16>;
    /// Closes the local session if it could occupy the only connection that is reserved for administrators.
    fn log_out(&mut self) {}
    /// Returns the directories in which a commit needs free space.
    fn directories(&self) -> Result<Vec<PathBuf>>;
    /// Checks what only a managed server needs, and looks after the other consumers of its log.
    fn audit(&mut self, cluster: &GroupClient, role: Role) -> Result<Vec<Reason>>;
    /// Makes the settings available to [`Adapter::settings_of`] on other nodes, if the server does not.
    fn publish(&mut self, _settings: &Settings) -> Result {
        Ok(())
    }
    /// Logs in to `primary`, and returns its settings. Those that it does not tell have their value from `own`.
    fn settings_of(
        &mut self,
        cluster: &GroupClient,
        primary: &Peer,
        own: &Settings,
    ) -> Result<Settings>;

    /// Removes whatever keeps the database from applying the log that it has received.
    fn resume_apply(&mut self) -> Result;
    /// Applies all received log, unless the promotion does that. Returns false while that is in progress.
    fn drain(&mut self) -> Result<bool> {
        Ok(true)
    }
    /// Makes the database writable once it has applied everything. Returns false while that is in progress.
    fn promote(&mut self, wait: &Wait) -> Result<bool>;
    /// Lets the other candidates connect for replication.
    fn admit(&mut self, cluster: &GroupClient) -> Result;
    /// Changes what writes wait for, and returns when every later write obeys the change.
    fn set_wait(&mut self, wait: &Wait) -> Result;
    /// Stores a stamp without waiting for standbys. Returns a log position that covers it and all earlier writes,
    /// unless the adapter reports [`Connection::stamp`].
    fn write_stamp(&mut self, stamp: &Stamp) -> Result<u64>;
    /// Returns whether the last stamp is incomplete, although [`Adapter::write_stamp`] has returned.
    fn has_pending_stamp(&self) -> bool {
        false
    }
    /// Tests whether a writable server can commit again after a stamp has failed. It may store `stamp`. The standbys are
    /// still recorded, so no client's write may complete without them, but the test itself must not wait for them.
    fn test_write(&mut self, stamp: &Stamp) -> Result {
        // The error has ended the adapter's session.
        self.promote(&Wait::Forever)?;
        self.set_wait(&Wait::Forever)?;
        self.write_stamp(stamp).map(drop)
    }
    /// Returns the state of the standbys. Fails if writes no longer wait as [`Adapter::set_wait`] arranged.
    fn replication(&mut self, cluster: &GroupClient) -> Result<Replication>;
    /// Returns a problem that only the session which writes the stamps can see.
    fn stamp_finding(&self) -> Option<Reason> {
        None
    }
    /// Writes out what a clean stop would have to, before a switchover.
    fn checkpoint(&mut self) -> Result {
        Ok(())
    }
    /// Returns what a consumer of this primary's log would lose in a switchover to `standby`, with the remedy.
    fn handover_obstacle(
        &mut self,
        _cluster: &GroupClient,
        _standby: &Peer,
    ) -> Result<Option<String>> {
        Ok(None)
    }
    /// Starts to send a clone to a standby that has asked for one, if the server cannot do that itself.
    fn serve_clone(&mut self, _cluster: &GroupClient) -> Result {
        Ok(())
    }

    /// Does periodic housekeeping, in both roles.
    fn maintain(&mut self, cluster: &GroupClient) -> Result;
    /// Checks that `primary` is writable and would accept this node's replication connection now.
    fn probe(&mut self, cluster: &GroupClient, primary: &Peer) -> Result;
    /// Replicates from `primary`. It is called repeatedly, also while the server is starting.
    fn follow(&mut self, cluster: &GroupClient, primary: &Peer) -> Result;
    /// Returns what a consumer of the primary's log would lose if this standby were promoted now.
    fn missing_for_consumers(
        &mut self,
        _cluster: &GroupClient,
        _primary: &Peer,
    ) -> Result<Option<Reason>> {
        Ok(None)
    }
    fn can_rewind(&self) -> bool {
        false
    }
    /// Discards the writes that `primary` does not have, while the server is stopped.
    fn rewind(&mut self, _cluster: &GroupClient, _primary: &Peer) -> Result {
        Err(error("this database cannot be rewound"))
    }
    /// Replaces the data with a copy of the primary's, while the server is stopped. The old data is kept.
    fn clone_from(
        &mut self,
        cluster: &GroupClient,
        primary: &Peer,
        progress: &mut dyn FnMut(u8),
    ) -> Result;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_stamp_of_the_same_generation_counts() {
        let record = ReplicaRecord {
            generation: Some("ab".into()),
            stamp: 7,
            ..ReplicaRecord::default()
        };
        let with = |stamp: Option<(&str, u64)>| Observation {
            stamp: stamp.map(|(generation, number)| Stamp {
                generation: generation.into(),
                number,
            }),
            ..Observation::default()
        };
        assert!(
            with(Some(("ab", 7))).has_stamp(&record) && with(Some(("ab", 8))).has_stamp(&record)
        );
        assert!(!with(Some(("ab", 6))).has_stamp(&record), "restored");
        assert!(
            !with(Some(("cd", 9))).has_stamp(&record),
            "an abandoned generation"
        );
        assert!(!with(None).has_stamp(&record), "emptied");
        assert!(
            with(None).has_stamp(&ReplicaRecord { stamp: 0, ..record }),
            "before the first stamp"
        );
    }
}
