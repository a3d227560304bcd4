//! Passes the requests to restart and kill services to hotspare-strays.service.

use hotspare_ipc::strays::Recovery;
use std::time::{Duration, Instant};

/// systemd ignores the trigger while that service runs, so the requests are repeated until they have had their effect.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct RecoveryRequests {
    published: Option<Vec<Recovery>>,
    triggered: Option<Instant>,
}

impl RecoveryRequests {
    /// Publishes the requests of all groups, and returns whether the service must be triggered.
    pub fn publish(&mut self, requests: Vec<Recovery>) -> bool {
        let has_changed = self.published.as_ref() != Some(&requests);
        let is_due = !requests.is_empty()
            && (has_changed
                || self
                    .triggered
                    .is_none_or(|at| at.elapsed() >= RETRY_INTERVAL));
        if has_changed || is_due {
            if let Err(error) = Recovery::publish(&requests) {
                tracing::error!("{error}; cannot restart failed services");
            }
            self.published = Some(requests);
            self.triggered = Some(Instant::now());
        }
        is_due
    }
}
