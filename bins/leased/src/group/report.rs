//! Reports the group's state to every voter, so that `hotspare status` agrees on all of them.

use super::GroupDriver;
use crate::history::{self, History};
use hotspare_config::{Config, Node};
use hotspare_core::lease::{PeerStatus, PhaseName};
use hotspare_core::{Epoch, NodeId, Timestamp};
use hotspare_local::moves::FailoverRecord;
use hotspare_wire::{CandidateCondition, FailureReport, GroupReport, ResyncReport, TakeoverReport};
use std::time::Duration;

/// Intervals for checking for changes and for repeating an unchanged report.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);

/// The last report and the events seen since this daemon started.
#[derive(Default)]
pub struct ReportState {
    last: Option<(CandidateCondition, bool, bool, u64)>,
    next_check: u64,
    next_repeat: u64,
    /// The last known primary, the time of that check, and the age of the observation then.
    last_primary: Option<(NodeId, Timestamp, Duration)>,
    moved: Option<(NodeId, Timestamp, Duration)>,
    /// The last local epoch recorded in the history.
    recorded_epoch: Option<Epoch>,
    pub failed: Option<Timestamp>,
}

impl ReportState {
    /// Creates the state. Resuming the `former` epoch after a restart is not a failover.
    pub fn after(former: Option<Epoch>) -> ReportState {
        ReportState {
            recorded_epoch: former,
            ..ReportState::default()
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
        self.reported.next_check = now.plus(POLL_INTERVAL).boot;
        let holds = |peer: &&PeerStatus| peer.holding.is_some();
        let last_seen = |peer: &PeerStatus| Some((peer.silent_for?, peer.node));
        let status = self.lease.status();
        let condition = match status.phase {
            PhaseName::Held if status.role_up && !self.stopped().is_empty() => {
                CandidateCondition::Incomplete
            }
            PhaseName::Held if status.role_up => CandidateCondition::Primary,
            PhaseName::Held | PhaseName::Confirming => CandidateCondition::Starting,
            PhaseName::Yielding | PhaseName::HandingOver | PhaseName::Lost => {
                CandidateCondition::Stopping
            }
            PhaseName::Watching | PhaseName::Bidding if self.is_eligible(&status, me) => {
                CandidateCondition::Ready
            }
            PhaseName::Watching | PhaseName::Bidding => CandidateCondition::Unready,
        };
        if is_primary(condition) {
            self.record_primary(config, me, now, status.epoch, history);
        } else if let Some((silent, node)) = status
            .peers
            .iter()
            .filter(holds)
            .filter_map(last_seen)
            .min()
        {
            let known = self
                .reported
                .last_primary
                .map(|(_, at, age)| now.longest_since(at) + age);
            if known.is_none_or(|known| silent < known) {
                self.reported.last_primary = Some((node, now, silent));
            }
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
        let backs_off = status.backoff_left.is_some();
        let new = (condition, status.paused, backs_off, voters);
        if self.reported.last == Some(new) && now.boot < self.reported.next_repeat {
            return None;
        }
        (self.reported.last, self.reported.next_repeat) =
            (Some(new), now.plus(REPEAT_INTERVAL).boot);
        let failed = self
            .reported
            .failed
            .zip(status.backoff_left.or(self.recovery.retry_in(now)))
            .map(|(at, retry)| FailureReport {
                what: self.failed.clone(),
                ago: now.longest_since(at),
                retry,
            });
        let moved = self.reported.moved.map(|(from, at, out)| TakeoverReport {
            from,
            ago: now.longest_since(at),
            out,
        });
        let moved = moved.or_else(|| recalled(history.recall(&self.config.name, status.epoch.0)?));
        Some(GroupReport {
            condition,
            paused: status.paused,
            voters,
            state: self.legacy_state(config, &status, me),
            failed,
            moved: moved.filter(|_| is_primary(condition)),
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

    /// Notes that the role is up, and records a failover once per epoch.
    fn record_primary(
        &mut self,
        config: &Config,
        me: &Node,
        now: Timestamp,
        epoch: Epoch,
        history: &History,
    ) {
        let last_primary = self
            .reported
            .last_primary
            .replace((me.id, now, Duration::ZERO));
        let observed =
            self.finish_takeover(config, me, last_primary.map_or(me.id, |(node, ..)| node));
        if self.reported.recorded_epoch.replace(epoch) == Some(epoch) {
            return;
        }
        let came = last_primary
            .filter(|(from, ..)| *from != me.id)
            .map(|(from, at, age)| (from, now, observed.unwrap_or(now.longest_since(at) + age)));
        self.reported.moved = came.or(self.reported.moved);
        let ms = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        history.keep(FailoverRecord {
            group: self.config.name.clone(),
            epoch: epoch.0,
            at_ms: ms(history::now()),
            from: came.map(|(from, ..)| config.node_name(from).to_owned()),
            out_ms: came.map(|(.., out)| ms(out)),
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
