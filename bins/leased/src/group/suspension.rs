//! Tells the state machine whether the running group can be frozen.

use super::GroupDriver;
use hotspare_config::Config;
use hotspare_core::Timestamp;
use hotspare_core::lease::Input;
use std::time::Duration;

/// How long the stop of one unit waits for the quorum, so that a stall during a restart spares the others.
const STOP_DELAY: Duration = Duration::from_secs(10);

impl GroupDriver {
    /// Returns an input if that has changed.
    pub(super) fn poll_suspendable(&mut self, config: &Config, now: Timestamp) -> Option<Input> {
        // A frozen unit cannot finish a stop, and another group may have used a resource meanwhile.
        let is_suspended = self.lease.is_suspended();
        let is_long = self
            .lease_term
            .is_some_and(|it| now.any_past(it.halt_at().plus(STOP_DELAY)));
        let must_end = is_suspended
            && (is_long && !self.strays.stopping().is_empty()
                || self.resource_in_use(config, now).is_some());
        let is_possible = self.markers.is_suspendable && self.gate_gone().is_none() && !must_end;
        (self.is_suspendable.replace(is_possible) != Some(is_possible))
            .then_some(Input::Suspendable(is_possible))
    }
}
