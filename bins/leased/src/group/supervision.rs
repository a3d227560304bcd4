//! Connects the supervision of the group's services to the clocks, the gate and the journal.

use super::GroupDriver;
use crate::services::failure::FailureReport;
use crate::services::recovery::{FailureTracker, View};
use crate::services::supervisor::Supervisor;
use hotspare_config::{Config, Node};
use hotspare_core::lease::{Event, Input};
use hotspare_daemon::clock;
use hotspare_ipc::deployment;
use hotspare_ipc::strays::Recovery;
use std::time::Instant;

impl GroupDriver {
    /// Returns the input that gives up the role for a failed service, or that publishes a change.
    pub fn supervise(&mut self) -> Option<Input> {
        let reported = self.supervisor.reasons().to_vec();
        let input =
            self.decide(|recovery, supervisor, view, _| recovery.supervise(supervisor, view));
        self.starts
            .set_down(self.supervisor.is_down(Instant::now()), clock::now());
        input.or((reported != self.supervisor.reasons()).then_some(Input::Tick))
    }

    /// Records that `what` failed permanently. An addition that has never worked would fail on any node.
    pub fn give_up(&mut self, what: FailureReport) -> Option<Input> {
        let on_trial = deployment::on_trial(&self.config.name);
        if what.units.iter().all(|unit| on_trial.contains(unit)) {
            return None;
        }
        self.decide(|recovery, supervisor, view, _| recovery.fail(what, supervisor, view))
    }

    /// Hands a pending failure to a successor, or orders the restart when it is due.
    pub fn recover(&mut self, config: &Config, me: &Node) -> Option<Input> {
        let input = self.decide(|recovery, supervisor, view, strays| {
            recovery.recover(supervisor, view, |unit| strays.is_inactive(unit))
        });
        if std::mem::take(&mut self.recovery.effects.has_no_successor) {
            let epoch = self.lease.status().epoch;
            self.log(config, me, Event::NoSuccessor { epoch });
        }
        input
    }

    fn decide(
        &mut self,
        step: impl FnOnce(&mut FailureTracker, &mut Supervisor, &View, &super::strays::StrayTracker),
    ) -> Option<Input> {
        let now = clock::now();
        let instant = Instant::now();
        let view = View {
            group: &self.config,
            lease: &self.lease,
            peers: &self.peers,
            is_gate_gone: self.gate_gone().is_some(),
            now,
            instant,
        };
        step(
            &mut self.recovery,
            &mut self.supervisor,
            &view,
            &self.strays,
        );
        self.recovery.advise(
            &mut self.supervisor,
            &mut self.lease,
            &self.peers,
            now,
            instant,
        );

        if std::mem::take(&mut self.recovery.effects.has_failed) {
            self.starts
                .has_failed(&self.recovery.last_failure().text, now);
        }
        std::mem::take(&mut self.recovery.effects.gives_up).then_some(Input::GiveUp)
    }

    pub(super) fn view(&self) -> View<'_> {
        View {
            group: &self.config,
            lease: &self.lease,
            peers: &self.peers,
            is_gate_gone: self.gate_gone().is_some(),
            now: clock::now(),
            instant: Instant::now(),
        }
    }

    /// Returns the requests for hotspare-strays.service.
    pub fn restart_requests(&self) -> impl Iterator<Item = Recovery> {
        self.recovery
            .revivals(&self.config)
            .filter(|request| self.strays.transition(&request.unit).is_none())
            .chain(self.eligibility.incomplete_stops.retries.clone())
            .chain(self.recovery.reset_request(&self.config, clock::now()))
    }
}
