//! Lets a manual pair take over without an operator, where a group has only addresses (A1, A2).
//!
//! Both halves of a split network can then have a holder. When they hear each other again, H6 stops one of them.

use super::{Lease, Phase};
use crate::fault::{Fault, is_disabled};
use crate::time::Timestamp;
use std::time::Duration;

/// How long a report of vacant addresses counts.
const VACANCY_LIFETIME: Duration = Duration::from_millis(300);
/// How long a holder keeps announcing after its peer has returned and stopped.
const ANNOUNCE_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AddressPair {
    vacant_until: Timestamp,
    alone_until: Timestamp,
}

impl Lease {
    /// Selects these rules, in addition to those of [`Lease::with_manual_failover`].
    #[must_use]
    pub fn with_address_failover(mut self, is_selected: bool) -> Lease {
        self.address_pair = is_selected.then(AddressPair::default);
        self
    }

    /// Returns whether the peer may act without this node. A standby must then probe the addresses and report
    /// [`super::Input::Vacant`], and a holder must keep announcing them.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.address_pair
            .is_some_and(|pair| !self.now.any_past(pair.alone_until))
    }

    fn is_peer_voter_silent(&self) -> bool {
        self.voters.iter().any(|(node, view)| {
            let heard = view.other_voters.or(view.last_seen).unwrap_or(self.started);
            *node != self.config.me
                && self.now.longest_since(heard) > self.config.timetable.lease / 2
        })
    }

    fn does_peer_hold(&self) -> bool {
        self.peers
            .iter()
            .any(|(node, peer)| peer.holding.is_some() && self.is_reachable(*node))
    }

    pub(super) fn watch_peer(&mut self) {
        let Some(mut pair) = self.address_pair else {
            return;
        };
        let is_contested =
            matches!(self.phase, Phase::Held(_)) && self.is_alone() && self.does_peer_hold();
        if self.is_peer_voter_silent() || is_contested {
            pair.alone_until = self
                .now
                .plus(ANNOUNCE_TIME + self.config.timetable.period());
            self.address_pair = Some(pair);
        }
    }

    pub(super) fn on_vacant(&mut self) {
        let Some(pair) = &mut self.address_pair else {
            return;
        };
        pair.vacant_until = self.now.plus(VACANCY_LIFETIME);
        if self.may_bid_alone() {
            self.resend_bid();
        }
    }

    /// Returns whether this node's own voter suffices for a bid (A1). That voter still waits for the peer's lease (V1).
    pub(super) fn may_bid_alone(&self) -> bool {
        self.address_pair.is_some_and(|pair| {
            let is_vacant =
                !self.now.any_past(pair.vacant_until) || is_disabled(Fault::VacancyAssumed);
            self.is_taking_over()
                || (is_vacant
                    && self.uplink
                    && self.is_peer_voter_silent()
                    && !self.does_peer_hold())
        })
    }
}
