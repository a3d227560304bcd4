//! Reports address conflicts and addresses that cannot be added to the lease client, so that another node can try.

use crate::claim::{Claim, Trouble};
use hotspare_core::time::nanos;
use hotspare_daemon::clock;
use hotspare_local::{Client, ControlRequest};
use std::time::Duration;

/// Grace period for an interface that is recreated by a network reconfiguration.
const PATIENCE: Duration = Duration::from_secs(2);
/// The report is repeated in case the lease client has restarted.
const AGAIN: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Complaint {
    /// The report is valid while this connection is open.
    connection: Option<Client>,
    again_at: u64,
    made: bool,
}

impl Complaint {
    /// Sends, repeats or withdraws the report.
    pub fn mind(&mut self, group: Option<&str>, claims: &[Claim]) {
        let now = clock::now().boot;
        let lasts = |trouble: &&Trouble| now - trouble.since >= nanos(PATIENCE);
        let troubles = claims.iter().filter_map(|claim| Some((claim, claim.trouble.as_ref().filter(lasts)?)));
        let what = troubles.map(|(claim, trouble)| format!("{}: {}", claim.place, trouble.failure.message));
        let what: Vec<String> = what.collect();
        let rivals = claims.iter().filter_map(|claim| Some(format!("{}: {}", claim.place, claim.rival()?)));
        let rivals: Vec<String> = rivals.collect();
        self.made |= !what.is_empty();
        if what.is_empty() && rivals.is_empty() {
            self.connection = None;
        } else if let Some(group) = group.filter(|_| now >= self.again_at) {
            self.again_at = now + nanos(AGAIN);
            let ask = ControlRequest::Unclaimed { group: group.into(), what, rivals };
            // The reply is not needed, so do not block on it.
            self.connection = Client::leased().and_then(|mut leased| leased.send(&ask).map(|()| leased)).ok();
        }
    }

    /// Returns whether an address has ever failed for longer than the grace period.
    pub fn is_made(&self) -> bool {
        self.made
    }
}
