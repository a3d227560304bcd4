//! The latest status report of each candidate. Reports are only used by `hotspare status` and never affect a vote.

use hotspare_config::Config;
use hotspare_core::eligibility::Reason;
use hotspare_core::{NodeId, Timestamp};
use hotspare_wire::{CandidateCondition, FrameBody, GroupReport};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// Reasons that stop arriving, for example after a downgrade, are dropped after this time.
const REASONS_LIFETIME: Duration = Duration::from_secs(5);

/// The latest reports of one group's candidates.
#[derive(Default)]
pub struct CandidateReports {
    reports: BTreeMap<NodeId, (Timestamp, GroupReport)>,
    reasons: BTreeMap<NodeId, (Timestamp, Vec<Reason>)>,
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
                self.reasons.insert(from, (now, report.reasons));
            }
            _ => {}
        }
    }

    /// Returns the fields to add to the group's status JSON.
    pub fn status(&self, config: &Config, now: Timestamp) -> Map<String, Value> {
        let ms = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        let reports = self.reports.iter().map(|(node, (at, report))| {
            let votes = config.voters.iter().enumerate().filter(|(n, _)| report.voters >> n & 1 == 1);
            // Times in a report are relative to when it was sent.
            let age = now.longest_since(*at);
            let reasons = self.reasons.get(node).filter(|(at, _)| now.longest_since(*at) < REASONS_LIFETIME);
            let failed = report.failed.as_ref().map(|failed| {
                json!({"what": failed.what, "ms": ms(failed.ago + age), "retry_ms": ms(failed.retry.saturating_sub(age))})
            });
            let moved = report.moved.map(|moved| {
                json!({"from": config.node_name(moved.from), "ms": ms(moved.ago + age), "out_ms": ms(moved.out)})
            });
            let catching_up = report.catching_up.map(|copy| {
                let (node, left) = (config.node_name(copy.node), copy.left.map(|left| left.as_secs()));
                json!({"node": node, "percent": copy.percent, "seconds_left": left})
            });
            json!({
                "node": config.node_name(*node),
                "heard_ms": ms(age),
                "condition": report.condition.as_str(),
                "paused": report.paused,
                "voters": votes.map(|(_, name)| name).collect::<Vec<_>>(),
                "state": report.state,
                "reasons": reasons.map(|(_, reasons)| reasons),
                "failed": failed,
                "moved": moved,
                "catching_up": catching_up,
            })
        });
        let served = self.served.map(|at| ms(now.longest_since(at)));
        Map::from_iter([("reports".into(), reports.collect()), ("served_ms".into(), json!(served))])
    }
}
