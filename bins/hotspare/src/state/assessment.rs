//! Assesses a group: whether it is serving and redundant and, if not, the reasons and the action to take.

mod reachability;
mod screen;
#[cfg(test)]
mod tests;

pub use screen::render;

use super::legacy;
use hotspare_config::{Config, Group};
use hotspare_core::eligibility::{Cause, Reason, describe};
use hotspare_local::ResyncSummary;
use hotspare_local::reachability::Reachability;
use hotspare_wire::CandidateCondition;

/// The reported state of a candidate.
#[derive(Clone, Debug, Default)]
pub struct CandidateState {
    pub name: String,
    /// `None` if the node has not reported recently.
    pub condition: Option<CandidateCondition>,
    /// The node's own description of its state.
    pub state: String,
    /// The node's problems; `None` if it runs an older release.
    pub reasons: Option<Vec<Reason>>,
    pub paused: bool,
    pub failed: Option<UnitFailure>,
    pub moved: Option<Takeover>,
    pub catching_up: Option<ResyncSummary>,
    /// The voters that the node reaches, if it has reported them.
    pub voters: Option<Vec<String>>,
}

#[derive(Clone, Debug)]
pub struct UnitFailure {
    pub what: String,
    pub ms: u64,
    pub retry_ms: u64,
}

#[derive(Clone, Debug)]
pub struct Takeover {
    pub from: String,
    pub ms: u64,
    pub out_ms: u64,
}

/// The state of a group with services, as seen from this node.
#[derive(Debug)]
pub struct GroupState<'a> {
    pub group: &'a Group,
    pub candidates: Vec<CandidateState>,
    /// Time since the group was last fully up on any node.
    pub served_ms: Option<u64>,
    pub copies: Vec<String>,
    pub cut_off: Option<QuorumLoss>,
    pub reachability: Option<Reachability>,
}

/// Why this node has no quorum.
#[derive(Debug)]
pub struct QuorumLoss {
    pub reachable_voters: Vec<String>,
    /// Whether a voter rejects this node because their voter lists differ.
    pub rejected: bool,
}

/// The state of the links to one node.
#[derive(serde::Serialize)]
pub struct LinkSummary {
    #[serde(skip)]
    pub node: String,
    pub all: usize,
    pub silent: Vec<String>,
}

impl std::fmt::Display for LinkSummary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of {}", self.all - self.silent.len(), self.all)?;
        if self.silent.is_empty() { Ok(()) } else { write!(f, ": {} down", self.silent.join(", ")) }
    }
}

/// The overall state of a group. The discriminant is the exit status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grade {
    Protected = 0,
    Unprotected = 1,
    Down = 2,
}

/// The verdict on one group.
#[derive(Debug)]
pub struct Assessment {
    pub grade: Grade,
    word: &'static str,
    pub what: String,
    why: Vec<String>,
    next: Option<String>,
}

impl Assessment {
    /// Returns the assessment as JSON.
    fn json(&self, group: &str) -> serde_json::Value {
        let grade = match self.grade {
            Grade::Protected => "protected",
            Grade::Unprotected => "unprotected",
            Grade::Down => "down",
        };
        let Assessment { word, what, why, next, .. } = self;
        serde_json::json!({"group": group, "grade": grade, "word": word, "what": what, "why": why, "next": next})
    }

    /// Returns the assessment as plain text, for notifications.
    pub fn text(&self) -> String {
        let why = self.why.iter().map(|why| format!("\nreason: {why}"));
        let next = self.next.iter().map(|next| format!("\naction: {next}"));
        format!("{} {}{}", self.word, self.what, why.chain(next).collect::<String>())
    }
}

/// Formats a time that lies the given number of milliseconds in the past.
type FormatTime<'a> = &'a dyn Fn(u64) -> String;

impl GroupState<'_> {
    fn with(&self, condition: CandidateCondition) -> impl Iterator<Item = &CandidateState> {
        self.candidates.iter().filter(move |candidate| candidate.condition == Some(condition))
    }

    pub fn primary(&self) -> Option<&CandidateState> {
        self.with(CandidateCondition::Primary).chain(self.with(CandidateCondition::Incomplete)).next()
    }

    /// Returns the assessment, the node table and the last change of primary as JSON.
    pub fn json(&self, config: &Config, me: &str, links: &[LinkSummary], at: FormatTime) -> serde_json::Value {
        let answering = self.answering();
        let node = |node: &hotspare_config::Node| {
            let candidate = self.candidates.iter().find(|candidate| candidate.name == node.name);
            serde_json::json!({
                "node": node.name,
                "condition": candidate.and_then(|candidate| candidate.condition).map(CandidateCondition::as_str),
                "says": candidate.map(CandidateState::legacy_cell),
                "display": candidate.map(CandidateState::cell),
                "state": candidate.map(|candidate| &candidate.state),
                "reasons": candidate.map(CandidateState::reasons),
                "out": candidate.is_some_and(|candidate| candidate.has(Cause::Out)),
                "votes": votes(config, answering, &node.name),
                "links": links.iter().find(|links| links.node == node.name),
            })
        };
        let moved = self.primary().and_then(|candidate| Some((&candidate.name, candidate.moved.as_ref()?)));
        let moved = moved.map(
            |(to, it)| serde_json::json!({"from": it.from, "to": to, "at": at(it.ms), "ms": it.ms, "out_ms": it.out_ms}),
        );
        let mut document = self.assess(config, me, at).json(&self.group.name);
        document["nodes"] = config.nodes.iter().map(node).collect();
        document["reachability"] = serde_json::json!(self.observations());
        document["moved"] = moved.into();
        document["catching_up"] =
            serde_json::json!(self.primary().and_then(|candidate| candidate.catching_up.as_ref()));
        document
    }

    /// Returns the reachable voters according to the primary, or else to any reporting candidate.
    fn answering(&self) -> Option<&Vec<String>> {
        let reporting =
            self.primary().into_iter().chain(self.candidates.iter().filter(|candidate| candidate.condition.is_some()));
        reporting.filter_map(|candidate| candidate.voters.as_ref()).next()
    }

    /// Assesses the group as seen from node `me`.
    pub fn assess(&self, config: &Config, me: &str, at: FormatTime) -> Assessment {
        let name = &self.group.name;
        if let Some(QuorumLoss { reachable_voters: answering, rejected }) = &self.cut_off {
            let silent: Vec<_> = config.voters.iter().filter(|voter| !answering.contains(voter)).cloned().collect();
            let (few, all) = (answering.len(), config.voters.len());
            return Assessment {
                grade: Grade::Down,
                word: "CUT OFF",
                what: format!("{me} reaches {few} of {all} voters, so the state of {name} is unknown"),
                why: vec![if *rejected {
                    hotspare_local::OTHER_VOTERS.into()
                } else {
                    format!("{} unreachable", are(&silent))
                }],
                next: Some(if *rejected {
                    "copy the configuration from a working node, then run `hotspare apply`".into()
                } else {
                    format!("check the network to {}, and run `hotspare status` there", silent.join(" and "))
                }),
            };
        }
        match self.primary() {
            Some(primary) => self.assess_running(config, primary),
            None => self.assess_down(at),
        }
    }

    fn assess_running(&self, config: &Config, primary: &CandidateState) -> Assessment {
        let (name, on) = (&self.group.name, &primary.name);
        let unprotected =
            |word, what, why, next| Assessment { grade: Grade::Unprotected, word, what, why, next: Some(next) };
        if primary.condition == Some(CandidateCondition::Incomplete) {
            let what = format!("{name} is only partly running on {on}");
            let next = Some(format!("on {on}, run `hotspare doctor`"));
            return Assessment { grade: Grade::Down, word: "DOWN", what, why: primary.reason_texts(), next };
        }
        if let Some(mut assessment) = self.assess_reachability() {
            assessment.why.extend(
                primary
                    .reasons()
                    .into_iter()
                    .filter(|reason| reason.cause != Cause::Unreachable)
                    .map(|reason| reason.text),
            );
            assessment.why.extend(primary.paused.then(|| "automatic failover is paused".into()));
            return assessment;
        }
        if self.group.replica.as_ref().is_some_and(|replica| replica.strict) && self.copies.len() == 1 {
            let what = format!("{name} runs on {on}, but writes wait in strict mode because no standby is in sync");
            let others = || self.candidates.iter().filter(|candidate| candidate.name != *on);
            let (why, next) = (others().map(CandidateState::problem).collect(), Some("restore a standby".into()));
            return Assessment { grade: Grade::Down, word: "DOWN", what, why, next };
        }
        if primary.paused {
            let what = format!("{name} runs on {on}, but automatic failover is paused");
            return unprotected("PAUSED", what, Vec::new(), "hotspare resume".into());
        }
        if !primary.reasons().is_empty() {
            let what = format!("{name} runs on {on}, which reports a problem");
            return unprotected("DEGRADED", what, primary.reason_texts(), primary.action());
        }
        // A resync in progress also explains why there is no eligible standby.
        if let Some(assessment) = self.assess_replicas(primary).filter(|_| primary.catching_up.is_some()) {
            return assessment;
        }
        let others: Vec<&CandidateState> = self.candidates.iter().filter(|candidate| candidate.name != *on).collect();
        let ready: Vec<String> = self.with(CandidateCondition::Ready).map(|candidate| candidate.name.clone()).collect();
        if ready.is_empty() {
            let what = format!("no standby: {name} runs on {on}, and no other node can take over");
            let next = match others.iter().find(|candidate| candidate.condition.is_some()) {
                Some(candidate) => candidate.action(),
                None if others.is_empty() => "add a second candidate (see `hotspare add-node --help`)".into(),
                None => format!("check the power and network of {}", others[0].name),
            };
            let data = self.assess_replicas(primary).into_iter().flat_map(|assessment| assessment.why);
            return unprotected(
                "DEGRADED",
                what,
                others.iter().map(|candidate| candidate.problem()).chain(data).collect(),
                next,
            );
        }
        let impaired: Vec<&CandidateState> =
            self.with(CandidateCondition::Ready).filter(|standby| !standby.reasons().is_empty()).collect();
        if let Some(first) = impaired.first() {
            let names: Vec<_> = impaired.iter().map(|standby| standby.name.clone()).collect();
            let what = format!("{name} runs on {on}, but {} unhealthy", are(&names));
            let why = impaired.iter().map(|standby| standby.problem());
            return unprotected("DEGRADED", what, why.collect(), first.action());
        }
        let voters = primary.voters.as_ref().filter(|_| !config.fence_votes());
        let silent: Vec<String> = voters.map_or_else(Vec::new, |answering| {
            config.voters.iter().filter(|voter| !answering.contains(voter)).cloned().collect()
        });
        let left = voters.map(|answering| answering.len().saturating_sub(1));
        if left.is_some_and(|left| left < config.voters.len() / 2 + 1) && !silent.is_empty() {
            let what = format!("quorum at risk: {name} runs on {on}, and stops if one more voter fails");
            let next = format!("check the power and network of {}", silent.join(" and "));
            return unprotected("DEGRADED", what, vec![format!("{} unreachable", are(&silent))], next);
        }
        if let Some(assessment) = self.assess_replicas(primary) {
            return assessment;
        }
        let what = format!("{name} runs on {on}, and {} can take over", ready.join(" or "));
        Assessment { grade: Grade::Protected, word: "OK", what, why: Vec::new(), next: None }
    }

    /// Reports a replicated volume that has only one replica in sync.
    fn assess_replicas(&self, primary: &CandidateState) -> Option<Assessment> {
        let volume = self.group.volumes.first().filter(|volume| volume.backings.len() > 1)?;
        let [only] = self.copies.as_slice() else { return None };
        let (name, on) = (&self.group.name, &primary.name);
        let inspect = format!("on {on}, run `hotspare volume status {}`", volume.name);
        let (so_far, next) = match &primary.catching_up {
            Some(copy) => {
                let left = copy.seconds_left.map(|seconds| format!(", {} left", span(u64::from(seconds) * 1000)));
                let next = format!("wait for {} to resync (for details: {inspect})", copy.node);
                (format!(", resync at {} %{}", copy.percent, left.unwrap_or_default()), next)
            }
            None => (String::new(), inspect),
        };
        Some(Assessment {
            grade: Grade::Unprotected,
            word: "DEGRADED",
            what: format!("one replica in sync{so_far}: {name} runs on {on}"),
            why: vec![format!("only {only} has all acknowledged writes")],
            next: Some(next),
        })
    }

    fn assess_down(&self, at: FormatTime) -> Assessment {
        let name = &self.group.name;
        let of = if name == "default" { String::new() } else { format!(" {name}") };
        let down = |what, why, next| Assessment { grade: Grade::Down, word: "DOWN", what, why, next };
        if let Some(candidate) = self.with(CandidateCondition::Starting).next() {
            let away = self
                .with(CandidateCondition::Ready)
                .next()
                .map(|other| format!(", or run `hotspare switchover{of} --to {}`", other.name));
            let next = format!(
                "if this takes too long, check `systemctl list-jobs` on {}{}",
                candidate.name,
                away.unwrap_or_default()
            );
            return down(
                format!("{name} is starting on {}", candidate.name),
                vec![candidate.state.clone()],
                Some(next),
            );
        }
        let since = self.served_ms.map(|ms| format!(" since {} ({})", at(ms), span(ms))).unwrap_or_default();
        // If no candidate reports at all, this node may be the one that is partitioned.
        let none_reachable = self.candidates.iter().all(|candidate| candidate.condition.is_none());
        let what =
            format!("{name} {}{since}", if none_reachable { "has no reachable candidate" } else { "is not running" });
        let mut failed: Vec<(&CandidateState, &UnitFailure)> =
            self.candidates.iter().filter_map(|candidate| Some((candidate, candidate.failed.as_ref()?))).collect();
        failed.sort_by_key(|(_, failed)| std::cmp::Reverse(failed.ms));
        if let Some((last, what_failed)) = failed.last() {
            let log = what_failed.unit().map_or("hotspare events".into(), |unit| {
                format!("journalctl -u {}", hotspare_daemon::shell_quote(unit))
            });
            let why = failed.iter().map(|(candidate, failed)| {
                format!("{} failed on {} ({})", failed.subject(), candidate.name, at(failed.ms))
            });
            let (why, node) = (why.collect(), &last.name);
            let next =
                format!("on {node}, check `{log}` and fix the cause, then run `hotspare switchover{of} --to {node}`");
            return down(what, why, Some(next));
        }
        let last_seen = self.candidates.iter().find(|candidate| candidate.condition.is_some());
        let next = match last_seen {
            _ if self.candidates.iter().any(|candidate| candidate.paused) => {
                format!("run `hotspare resume` or `hotspare switchover{of}`")
            }
            Some(candidate) => candidate.action(),
            None => {
                let names: Vec<_> = self.candidates.iter().map(|candidate| candidate.name.as_str()).collect();
                format!("check the power and network of {}", names.join(" and "))
            }
        };
        down(what, self.candidates.iter().map(CandidateState::problem).collect(), Some(next))
    }
}

impl CandidateState {
    fn problem(&self) -> String {
        match (&self.failed, self.condition) {
            (Some(failed), _) => format!("{} failed on {}", failed.subject(), self.name),
            (None, None) => format!("{} is unreachable", self.name),
            (None, Some(condition)) if condition != CandidateCondition::Stopping && !self.reasons().is_empty() => {
                format!("{}: {}", self.name, describe(&self.reasons()))
            }
            (None, Some(_)) => format!("{}: {}", self.name, self.state),
        }
    }

    /// Returns the action that is most likely to make the node eligible.
    fn action(&self) -> String {
        if self.has(Cause::Out) {
            return format!("on {}, run `hotspare back`", self.name);
        }
        if self.has(Cause::Unreachable) {
            return format!("reconnect {} to the service network", self.name);
        }
        if self.has(Cause::ConfigDiffers) {
            return "on any node, run `hotspare config sync`".into();
        }
        if self.has(Cause::Unhealthy) {
            return format!("on {}, run `hotspare health`", self.name);
        }
        format!("on {}, run `hotspare doctor`", self.name)
    }

    /// Returns the node's problems, whichever release it runs.
    pub fn reasons(&self) -> Vec<Reason> {
        self.reasons.clone().unwrap_or_else(|| legacy::reasons(self.condition, &self.state))
    }

    fn reason_texts(&self) -> Vec<String> {
        self.reasons().into_iter().map(|reason| reason.text).collect()
    }

    fn has(&self, cause: Cause) -> bool {
        self.reasons().iter().any(|reason| reason.cause == cause)
    }

    fn cell(&self) -> String {
        match (&self.failed, self.condition) {
            (Some(failed), Some(CandidateCondition::Unready)) => format!("failed; retry in {}", span(failed.retry_ms)),
            _ => self.role().into(),
        }
    }

    fn role(&self) -> &'static str {
        match self.condition {
            Some(CandidateCondition::Unready) => "not ready",
            Some(CandidateCondition::Ready) => "standby",
            Some(CandidateCondition::Primary) => "primary",
            Some(CandidateCondition::Incomplete) => "primary (partial)",
            condition => condition.map_or("unreachable", CandidateCondition::as_str),
        }
    }

    /// Returns the value of the JSON key `says`, which keeps its released wording.
    fn legacy_cell(&self) -> String {
        match (&self.failed, self.condition) {
            (Some(failed), Some(CandidateCondition::Unready)) => {
                format!("failed; may try in {}", span(failed.retry_ms))
            }
            (_, Some(CandidateCondition::Unready)) => "not ready".into(),
            (_, Some(CandidateCondition::Incomplete)) => "leads in part".into(),
            (_, condition) => condition.map_or("silent", CandidateCondition::as_str).into(),
        }
    }
}

impl UnitFailure {
    /// Returns the name of the failed unit.
    fn unit(&self) -> Option<&str> {
        legacy::failed_unit(&self.what)
    }

    /// Returns the failed unit or resource, for display.
    fn subject(&self) -> &str {
        self.unit().unwrap_or(if self.what.is_empty() { "a service" } else { &self.what })
    }
}

/// Returns the value of the JSON key `votes` for `node`.
fn votes(config: &Config, answering: Option<&Vec<String>>, node: &String) -> &'static str {
    match answering {
        _ if !config.voters.contains(node) => "-",
        Some(answering) if answering.contains(node) => "yes",
        Some(_) => "silent",
        None => "?",
    }
}

fn are(names: &[String]) -> String {
    format!("{} {}", names.join(" and "), if names.len() == 1 { "is" } else { "are" })
}

pub fn span(ms: u64) -> String {
    match ms {
        0..10_000 => format!("{:.1} s", std::time::Duration::from_millis(ms).as_secs_f64()),
        10_000..120_000 => format!("{} s", ms / 1000),
        120_000..7_200_000 => format!("{} min", ms / 60_000),
        _ => format!("{} h", ms / 3_600_000),
    }
}
