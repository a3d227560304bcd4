//! The latest status report of each candidate. Reports are only used by `hotspare status` and never affect a vote.

use hotspare_config::Config;
use hotspare_core::{NodeId, Timestamp};
use hotspare_ipc::ResyncSummary;
use hotspare_ipc::status::voter::{ReportedCandidate, Takeover, UnitFailure};
use hotspare_wire::{CandidateCondition, CandidateReport, FrameBody, GroupReport};
use std::collections::BTreeMap;
use std::time::Duration;

/// Reasons that stop arriving, for example after a downgrade, are dropped after this time.
const REASONS_LIFETIME: Duration = Duration::from_secs(5);

/// The latest reports of one group's candidates.
#[derive(Default)]
pub struct CandidateReports {
    reports: BTreeMap<NodeId, (Timestamp, GroupReport)>,
    eligibility: BTreeMap<NodeId, (Timestamp, CandidateReport)>,
    /// When a candidate last reported that the group was fully running.
    served: Option<Timestamp>,
}

impl CandidateReports {
    pub fn record(&mut self, from: NodeId, now: Timestamp, message: FrameBody) {
        match message {
            FrameBody::Report(report) => {
                if report.condition == CandidateCondition::Primary {
                    self.served = Some(now);
                }
                self.reports.insert(from, (now, *report));
            }
            FrameBody::Candidate(report) => {
                self.eligibility.insert(from, (now, *report));
            }
            _ => {}
        }
    }

    /// Returns the latest report of each candidate.
    pub fn status(&self, config: &Config, now: Timestamp) -> Vec<ReportedCandidate> {
        self.reports
            .keys()
            .map(|node| self.candidate(config, now, node))
            .collect()
    }

    fn candidate(&self, config: &Config, now: Timestamp, node: &NodeId) -> ReportedCandidate {
        let name = |node: &NodeId| config.node_name(*node).to_owned();
        let (at, report) = &self.reports[node];
        let votes = config
            .voters
            .iter()
            .enumerate()
            .filter(|(n, _)| report.voters >> n & 1 == 1);
        // Times in a report are relative to when it was sent.
        let age = now.longest_since(*at);
        let eligibility = self
            .eligibility
            .get(node)
            .filter(|(at, _)| now.longest_since(*at) < REASONS_LIFETIME);

        ReportedCandidate {
            node: name(node),
            heard_ms: ms(age),
            condition: report.condition,
            paused: report.paused,
            voters: votes.map(|(_, name)| name.clone()).collect(),
            state: report.state.clone(),
            reasons: eligibility.map(|(_, report)| report.reasons.clone()),
            evidence: eligibility.map(|(_, report)| report.evidence.map_nodes(name)),
            lacks_notifier: eligibility.is_some_and(|(_, report)| report.lacks_notifier),
            failed: report.failed.as_ref().map(|failed| UnitFailure {
                what: failed.what.clone(),
                ms: ms(failed.ago + age),
                retry_ms: ms(failed.retry.saturating_sub(age)),
            }),
            moved: report.moved.map(|moved| Takeover {
                from: name(&moved.from),
                ms: ms(moved.ago + age),
                out_ms: ms(moved.out),
            }),
            catching_up: report.catching_up.map(|copy| ResyncSummary {
                node: name(&copy.node),
                percent: copy.percent,
                seconds_left: copy
                    .left
                    .map(|left| left.as_secs().try_into().unwrap_or(u32::MAX)),
            }),
        }
    }

    /// Returns the time since the group was last fully running.
    pub fn served_ms(&self, now: Timestamp) -> Option<u64> {
        self.served.map(|at| ms(now.longest_since(at)))
    }
}

pub fn ms(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}
