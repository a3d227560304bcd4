//! Reports address conflicts and addresses that cannot be added to the lease client, so that another node can try.

use crate::claim::{Claim, ClaimError};
use hotspare_core::time::nanos;
use hotspare_daemon::clock;
use hotspare_ipc::{Client, ControlRequest};
use std::time::Duration;

/// Grace period for an interface that is recreated by a network reconfiguration.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
/// The report is repeated in case the lease client has restarted.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);

/// Reports missing or conflicting addresses to the lease client.
#[derive(Default)]
pub struct ProblemReport {
    /// The report is valid while this connection is open.
    connection: Option<Client>,
    repeat_at: u64,
    has_failed: bool,
}

impl ProblemReport {
    /// Sends, repeats or withdraws the report.
    pub fn update(&mut self, group: Option<&str>, claims: &[Claim]) {
        let now = clock::now().boot;
        let lasts = |error: &&ClaimError| now - error.since >= nanos(GRACE_PERIOD);
        let errors = claims
            .iter()
            .filter_map(|claim| Some((claim, claim.problem().filter(lasts)?)));
        let what = errors.map(|(claim, error)| format!("{}: {}", claim.address, error.failure));
        let what: Vec<String> = what.collect();
        let conflicts = claims
            .iter()
            .filter_map(|claim| Some(format!("{}: {}", claim.address, claim.lasting_conflict()?)));
        let conflicts: Vec<String> = conflicts.collect();
        self.has_failed |= !what.is_empty();
        if what.is_empty() && conflicts.is_empty() {
            self.connection = None;
        } else if let Some(group) = group.filter(|_| now >= self.repeat_at) {
            self.repeat_at = now + nanos(REPEAT_INTERVAL);
            let request = ControlRequest::Unclaimed {
                group: group.into(),
                what,
                conflicts,
            };
            // The reply is not needed, so do not block on it.
            self.connection = Client::leased()
                .and_then(|mut leased| leased.send(&request).map(|()| leased))
                .ok();
        }
    }

    /// Returns whether an address has ever failed for longer than the grace period.
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }
}
