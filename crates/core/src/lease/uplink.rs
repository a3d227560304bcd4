//! Hands over when this node is impaired and another is eligible (H11). A failure on all nodes, such as a dead router,
//! neither causes nor prevents a failover (docs/internals/design.md).

use super::handover::PendingStop;
use super::{Event, Lease, Phase, StopReason};
use crate::eligibility::EligibilityImpact;
use crate::message::ToVoter;
use crate::{NodeId, Timestamp};
use std::time::Duration;

impl Lease {
    /// Returns whether this node is at best a last resort.
    pub(super) fn is_impaired(&self) -> bool {
        !self.uplink || self.restriction >= Some(EligibilityImpact::LastResort)
    }

    /// Returns whether the operator and this node's data and checks allow it to become primary at all.
    pub(super) fn is_promotable(&self) -> bool {
        !self.pause.is_stopped
            && self.is_in_sync()
            && self.restriction != Some(EligibilityImpact::Ineligible)
    }

    /// Returns whether this node leaves a failover to an eligible peer.
    pub(super) fn defers_to_peer(&self) -> bool {
        self.is_impaired() && self.best_peer().is_some()
    }

    /// Records whether a `check` or all `uplink` checks fail on this node.
    pub fn note_failing_checks(&mut self, fails_checks: bool) {
        self.fails_checks = fails_checks;
    }

    /// Returns the hold-down time. A node whose checks fail waits only until they could have passed too, in case the
    /// peer is merely the first to recover from a shared fault.
    pub(super) fn hold_down(&self) -> Duration {
        if self.fails_checks {
            self.config.hold_down.min(self.config.uplink_lag)
        } else {
            self.config.hold_down
        }
    }

    fn before_impairment_change(&mut self) {
        if !self.is_impaired() {
            self.impaired_since = self.now;
            if matches!(self.phase, Phase::Held(_)) {
                self.send_to_voters(ToVoter::Read); // a reply shows sooner than a hello that a peer is still reachable
            }
        }
        self.next_hello = self.now;
    }

    pub(super) fn on_restriction(&mut self, effect: Option<EligibilityImpact>) {
        if effect != self.restriction {
            self.before_impairment_change();
            self.restriction = effect;
        }
    }

    pub(super) fn on_uplink(&mut self, there: bool) {
        if there == self.uplink {
            return;
        }
        self.before_impairment_change();
        self.uplink = there;
        self.journal(if there {
            Event::UplinkBack
        } else {
            Event::UplinkLost
        });
    }

    /// Returns the time until which a ready peer may not yet have detected the same failure, plus any delay
    /// from the failover limit.
    pub(super) fn peer_detection_deadline(&self) -> Option<Timestamp> {
        Some(
            self.impaired_since
                .plus(self.config.uplink_lag + self.impairment_delay()),
        )
        .filter(|at| self.is_impaired() && !self.now.any_past(*at))
    }

    /// Returns whether `peer` has been heard since this node became impaired. The same fault may have cut it off.
    fn is_heard_since_impairment(&self, peer: NodeId) -> bool {
        let hello = self.peers.get(&peer).map(|view| view.last_seen);
        let vote = self.voters.get(&peer).and_then(|view| view.last_seen);
        hello
            .into_iter()
            .chain(vote)
            .any(|at| at.boot > self.impaired_since.boot)
    }

    /// Hands over to a ready candidate. The hold-down time applies to both nodes, which prevents flapping.
    pub(super) fn consider_uplink(&mut self) {
        if !self.is_impaired()
            || self.peer_detection_deadline().is_some()
            || !self.may_move_automatically()
        {
            return;
        }
        if let Some((to, incarnation_id)) = self
            .best_peer()
            .filter(|(node, _)| self.is_steady(*node) && self.is_heard_since_impairment(*node))
        {
            let why = if self.uplink {
                StopReason::Restricted { to }
            } else {
                StopReason::UplinkLost { to }
            };
            self.begin_ending(PendingStop {
                why,
                successor: Some((to, incarnation_id)),
                asked_by: None,
            });
        }
    }
}
