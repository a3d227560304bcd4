//! Reports the group's state to every voter, so that `hotspare status` agrees on all of them.

use super::GroupDriver;
use crate::history::{self, History};
use crate::services::supervisor::PROBATION;
use crate::time::millis;
use hotspare_config::{Config, Node};
use hotspare_core::lease::{PeerStatus, PhaseName, Status};
use hotspare_core::{Epoch, NodeId, Timestamp};
use hotspare_ipc::moves::FailoverRecord;
use hotspare_wire::{CandidateCondition, FailureReport, GroupReport, ResyncReport, TakeoverReport};
use std::time::Duration;

/// Intervals for checking for changes and for repeating an unchanged report.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
pub(super) const REPEAT_INTERVAL: Duration = Duration::from_secs(1);

/// The facts whose change is reported at once.
#[derive(PartialEq)]
struct Summary {
    condition: CandidateCondition,
    paused: bool,
    backs_off: bool,
    voters: u64,
}

/// A primary, and for how long it had been silent at some time.
#[derive(Clone, Copy)]
struct Sighting {
    node: NodeId,
    at: Timestamp,
    silent: Duration,
}

impl Sighting {
    fn age(self, now: Timestamp) -> Duration {
        now.longest_since(self.at) + self.silent
    }
}

/// The last report and the events seen since this daemon started.
#[derive(Default)]
pub struct ReportState {
    last: Option<Summary>,
    next_check: u64,
    next_repeat: u64,
    last_primary: Option<Sighting>,
    /// The previous primary at the time of the takeover. Its silence is the outage.
    moved: Option<Sighting>,
    /// The last local epoch recorded in the history.
    recorded_epoch: Option<Epoch>,
    /// The last local epoch whose services have passed their probation.
    confirmed_epoch: Option<Epoch>,
}

impl ReportState {
    /// Creates the state. Resuming the `former` epoch after a restart is not a failover.
    pub fn after(former: Option<Epoch>) -> Self {
        Self {
            recorded_epoch: former,
            confirmed_epoch: former,
            ..Self::default()
        }
    }
}

impl GroupDriver {
    /// Returns a report if one is due.
    pub fn report(
        &mut self,
        config: &Config,
        me: &Node,
        now: Timestamp,
        history: &History,
    ) -> Option<GroupReport> {
        if self.config.is_lock() || (now.boot < self.reported.next_check && !self.has_taken_over())
        {
            return None;
        }
        self.reported.next_check = now.next_turn(POLL_INTERVAL).boot;

        let holds = |peer: &&PeerStatus| peer.holding.is_some();
        let last_seen = |peer: &PeerStatus| Some((peer.silent_for?, peer.node));
        let status = self.lease.status();
        let condition = self.condition(&status, me);
        if is_primary(condition) {
            self.record_primary(config, me, now, status.epoch, history);
        } else if status.is_stopped {
            self.reported.last_primary = None; // A deliberate stop is not an outage.
        } else if let Some((silent, node)) = status
            .peers
            .iter()
            .filter(holds)
            .filter_map(last_seen)
            .min()
            && self
                .reported
                .last_primary
                .is_none_or(|last| silent < last.age(now))
        {
            self.reported.last_primary = Some(Sighting {
                node,
                at: now,
                silent,
            });
        }

        let answering = config
            .voter_ids()
            .into_iter()
            .enumerate()
            .filter(|(_, id)| {
                status
                    .voters
                    .iter()
                    .any(|voter| voter.node == *id && voter.answering && !voter.refuses)
            });
        let voters = answering.fold(0, |bits, (n, _)| bits | 1 << n);
        let new = Some(Summary {
            condition,
            paused: status.paused,
            backs_off: status.backoff_left.is_some(),
            voters,
        });
        if self.reported.last == new && now.boot < self.reported.next_repeat {
            return None;
        }
        self.reported.last = new;
        self.reported.next_repeat = now.next_turn(REPEAT_INTERVAL).boot;

        let failed = self
            .recovery
            .failed_at()
            .zip(status.backoff_left.or(self.recovery.retry_in(now)))
            .map(|(at, retry)| FailureReport {
                what: self.recovery.last_failure().text.clone(),
                ago: now.longest_since(at),
                retry,
            });
        let moved = self.reported.moved.map(|last| TakeoverReport {
            from: last.node,
            ago: now.longest_since(last.at),
            out: last.silent,
        });
        let moved = moved.or_else(|| recalled(history.recall(&self.config.name, status.epoch.0)?));
        Some(GroupReport {
            condition,
            paused: status.paused,
            voters,
            state: self.summary(config, &status, me),
            failed,
            moved: if is_primary(condition) { moved } else { None },
            catching_up: self
                .replicas
                .catching_up()
                .cloned()
                .or_else(|| self.replica_unit.cloning())
                .map(|copy| ResyncReport {
                    node: NodeId::from_name(&copy.node),
                    percent: copy.percent,
                    left: copy
                        .seconds_left
                        .map(|seconds| Duration::from_secs(seconds.into())),
                }),
        })
    }

    fn condition(&self, status: &Status, me: &Node) -> CandidateCondition {
        match status.phase {
            PhaseName::Held if self.continues_start() => CandidateCondition::Starting,
            PhaseName::Held if status.role_up && !self.stopped().is_empty() => {
                CandidateCondition::Incomplete
            }
            PhaseName::Held if status.role_up => CandidateCondition::Primary,
            PhaseName::Held | PhaseName::Confirming => CandidateCondition::Starting,
            PhaseName::Yielding | PhaseName::HandingOver | PhaseName::Lost => {
                CandidateCondition::Stopping
            }
            PhaseName::Watching | PhaseName::Bidding if self.is_eligible(status, me) => {
                CandidateCondition::Ready
            }
            PhaseName::Watching | PhaseName::Bidding => CandidateCondition::Unready,
        }
    }

    /// Records a failover as soon as the role is up. If a service turns out to be down during its probation, the
    /// outage is withdrawn, and corrected once the service is up.
    fn record_primary(
        &mut self,
        config: &Config,
        me: &Node,
        now: Timestamp,
        epoch: Epoch,
        history: &History,
    ) {
        let was_confirmed = self.reported.confirmed_epoch == Some(epoch);
        if !was_confirmed && self.is_down() {
            self.reported.moved = None;
            return;
        }

        let last_primary = self.reported.last_primary;
        let previous = last_primary.map_or(me.id, |last| last.node);
        let observed = self.outages.takeover_outage(previous);
        let is_confirmed =
            was_confirmed || !self.supervisor.is_on_probation(!self.is_up_for(PROBATION));
        if is_confirmed {
            self.finish_takeover(config, me, previous, now);
            self.reported.confirmed_epoch = Some(epoch);
            self.reported.last_primary = Some(Sighting {
                node: me.id,
                at: now,
                silent: Duration::ZERO,
            });
        }
        let is_first = self.reported.recorded_epoch.replace(epoch) != Some(epoch);
        let is_correction = is_confirmed && !was_confirmed && self.reported.moved.is_none();
        if !is_first && !is_correction {
            return;
        }

        let moved = last_primary
            .filter(|last| last.node != me.id)
            .map(|last| Sighting {
                at: now,
                silent: observed.unwrap_or(last.age(now)),
                ..last
            });
        self.reported.moved = moved.or(self.reported.moved);

        history.keep(FailoverRecord {
            group: self.config.name.clone(),
            epoch: epoch.0,
            at_ms: millis(history::now()),
            from: moved.map(|last| config.node_name(last.node).to_owned()),
            out_ms: moved.map(|last| millis(last.silent)),
            to: me.name.clone(),
        });
    }
}

fn recalled(last: &FailoverRecord) -> Option<TakeoverReport> {
    let ago = history::now().saturating_sub(Duration::from_millis(last.at_ms));
    Some(TakeoverReport {
        from: NodeId::from_name(last.from.as_ref()?),
        ago,
        out: Duration::from_millis(last.out_ms?),
    })
}

fn is_primary(condition: CandidateCondition) -> bool {
    matches!(
        condition,
        CandidateCondition::Primary | CandidateCondition::Incomplete
    )
}
