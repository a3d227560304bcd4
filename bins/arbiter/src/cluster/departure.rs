//! Asks the holders whether this voter may shut down (S1).

use super::{ClusterVoter, Outbox};
use hotspare_config::Group;
use hotspare_core::message::Leave;
use hotspare_core::startup::VoterState;
use hotspare_core::{GroupId, NodeId, Timestamp};
use hotspare_wire::{Frame, FrameBody};
use std::collections::BTreeSet;
use std::time::Duration;

const REQUEST_INTERVAL: Duration = Duration::from_millis(100);

/// One stage of a shutdown.
pub struct Departure {
    leave: Leave,
    /// When the request is repeated, on the boot clock.
    pub next_request: u64,
    dismissed_by: BTreeSet<(GroupId, NodeId)>,
}

impl ClusterVoter {
    /// Begins a stage of the shutdown, for which every holder must consent again.
    pub fn leave(&mut self, leave: Leave) {
        self.departure = Some(Departure {
            leave,
            next_request: 0,
            dismissed_by: BTreeSet::new(),
        });
    }

    /// Lists the groups that still need this vote, or returns `None` if this voter is not leaving.
    pub fn needed_by(&self, now: Timestamp) -> Option<Vec<String>> {
        let dismissed_by = &self.departure.as_ref()?.dismissed_by;
        let groups = self
            .holders(now)
            .filter(|(group, holder)| !dismissed_by.contains(&(group.id, *holder)));
        Some(groups.map(|(group, _)| group.name.clone()).collect())
    }

    pub(super) fn request_dismissal(&mut self, now: Timestamp, outbox: &mut Outbox) {
        let Some(departure) = &mut self.departure else {
            return;
        };
        if now.boot < departure.next_request {
            return;
        }
        departure.next_request = now.plus(REQUEST_INTERVAL).boot;

        let leave = departure.leave;
        for (group, holder) in self.holders(now) {
            outbox.reports.entry(holder).or_default().push(Frame {
                group: group.id,
                body: FrameBody::Leave(leave),
            });
        }
    }

    pub(super) fn on_dismissal(&mut self, group: GroupId, holder: NodeId, leave: Leave) {
        if let Some(departure) = &mut self.departure
            && departure.leave == leave
        {
            departure.dismissed_by.insert((group, holder));
        }
    }

    /// Lists the primaries that have a lease from this voter.
    fn holders(&self, now: Timestamp) -> impl Iterator<Item = (&Group, NodeId)> {
        self.groups
            .values()
            .filter_map(move |group_voter| match &group_voter.state {
                VoterState::Voting(voter) => Some((&group_voter.group, voter.live(now)?.holder)),
                _ => None,
            })
            .filter(|(group, _)| !group.is_lock())
    }
}
