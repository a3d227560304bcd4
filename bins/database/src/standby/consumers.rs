//! Keeps a standby that has just joined from receiving a handover before it can serve the consumers of the log.
//!
//! The monitor would report that only after several seconds, in which the status would be OK.

use crate::adapter::{Adapter, Observation, Role, last_resort};
use crate::cluster::{GroupClient, Reporter};
use hotspare_ipc::replica::ReplicaRecord;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(2);
/// A subscriber can be down for good, and a primary that hangs fails over only to a standby without restrictions.
/// After this time, only the monitor reports what is missing.
const RESTRICTION_MAX: Duration = Duration::from_secs(120);

pub struct ConsumerCheck {
    reporter: Reporter,
    /// The server instance and the primary of the last check.
    checked: Option<(String, String)>,
    /// When to repeat that check, if it has failed.
    retry_at: Option<Instant>,
    /// The replication connection at that check.
    stream: Option<String>,
    /// When the standby was last outside the in-sync set, or had another primary.
    joined_at: Instant,
}

impl ConsumerCheck {
    pub fn new(group: &str) -> Self {
        Self {
            reporter: Reporter::new(group),
            checked: None,
            retry_at: None,
            stream: None,
            joined_at: Instant::now(),
        }
    }

    pub fn update(
        &mut self,
        adapter: &mut dyn Adapter,
        cluster: &GroupClient,
        record: &ReplicaRecord,
        seen: &Observation,
    ) {
        let Some(primary) = cluster.primary(record) else {
            self.checked = None;
            return self.reporter.send(Vec::new());
        };

        let subject = Some((seen.instance.clone(), primary.name.clone()));
        if self.checked != subject || !record.in_sync.contains(&cluster.me) {
            self.joined_at = Instant::now();
        }
        let has_connected = seen.stream.is_some() && seen.stream != self.stream;
        if self.checked == subject
            && self
                .retry_at
                .is_none_or(|at| Instant::now() < at && !has_connected)
        {
            return;
        }

        let missing = adapter
            .missing_for_consumers(cluster, primary)
            .unwrap_or_else(|failure| Some(last_resort(Role::Detached, failure)));
        let missing = missing.filter(|_| self.joined_at.elapsed() < RESTRICTION_MAX);
        self.checked = subject;
        self.stream.clone_from(&seen.stream);
        self.retry_at = missing.is_some().then(|| Instant::now() + INTERVAL);
        self.reporter.send(missing.into_iter().collect());
    }
}
