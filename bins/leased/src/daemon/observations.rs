//! Passes the observations of the background tasks to the group that they concern.

use super::{Daemon, Outgoing};
use crate::events::GroupEvent;
use hotspare_core::GroupId;
use hotspare_core::lease::Input;
use hotspare_wire::{Frame, FrameBody};
use std::time::Instant;

impl Daemon {
    pub(super) fn on_observation(
        &mut self,
        group: GroupId,
        observed: GroupEvent,
        out: &mut Outgoing,
    ) {
        let Some(run) = self.groups.get_mut(&group) else {
            return;
        };
        let input = match observed {
            GroupEvent::Prerequisites(units) => run.set_prerequisites(units),
            GroupEvent::Failed(what) => {
                let Some(input) = run.give_up(what) else {
                    return;
                };
                input
            }
            GroupEvent::NoCarrier(interfaces) => run.set_no_carrier(interfaces),
            GroupEvent::Health(health) => run.set_health(health),
            GroupEvent::Start(found) => run.set_start_evidence(found),
            GroupEvent::Accounts(accounts) => {
                run.eligibility.accounts = accounts;
                Input::Tick
            }
            GroupEvent::IncompleteStops(state) => {
                run.eligibility.incomplete_stops = state;
                Input::Tick
            }
            GroupEvent::OutdatedUnits(are_outdated) => {
                run.eligibility.has_outdated_units = are_outdated;
                Input::Tick
            }
            GroupEvent::BadLinks(reasons) => {
                run.eligibility.bad_links = reasons;
                Input::Tick
            }
            GroupEvent::UnitState { unit, active } => return run.outages.note_unit(&unit, active),
            GroupEvent::Services(services) => {
                return run.supervisor.set_services(services, Instant::now());
            }
            GroupEvent::Stalls(stalls) => return run.supervisor.set_stalls(stalls),
            GroupEvent::Strays(found) => return run.note_strays(found),
            GroupEvent::Connections(observed) => {
                let frame = |stretch| Frame {
                    group,
                    body: FrameBody::Connections(stretch),
                };
                return out.candidates.extend(observed.into_iter().map(frame));
            }
        };
        self.input(group, input, out);
    }
}
