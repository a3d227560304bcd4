//! Hands over when this node cannot reach its clients and another can. A failure on all nodes, such as a dead router,
//! neither causes nor prevents a failover (docs/design.md).

use super::handover::PendingStop;
use super::{Event, Lease, Why};
use crate::Stamp;

impl Lease {
    pub(super) fn on_uplink(&mut self, there: bool) {
        if there == self.uplink {
            return;
        }
        (self.uplink, self.uplink_since) = (there, self.now);
        self.next_hello = self.now; // who is ready for a role depends on it
        self.journal(if there { Event::UplinkBack } else { Event::UplinkLost });
    }

    /// Returns the time until which a ready peer may not yet have detected the same failure.
    pub(super) fn peer_detection_deadline(&self) -> Option<Stamp> {
        Some(self.uplink_since.plus(self.config.uplink_lag)).filter(|at| !self.uplink && !self.now.any_past(*at))
    }

    /// Hands over to a ready candidate. The hold-down time applies to both nodes, which prevents flapping.
    pub(super) fn consider_uplink(&mut self) {
        if self.uplink || self.peer_detection_deadline().is_some() || !self.may_move_automatically() {
            return;
        }
        if let Some((to, life)) = self.best_peer().filter(|(node, _)| self.is_steady(*node)) {
            self.begin_ending(PendingStop { why: Why::UplinkLost { to }, successor: Some((to, life)), asked_by: None });
        }
    }
}
