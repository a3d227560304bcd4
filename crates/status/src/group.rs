//! The state of a group, merged from the replies of the local arbiter and lease client.

use super::absence::Absence;
use super::failure;
use crate::explanation::Explanation;
use CandidateCondition::{Incomplete, Primary, Ready, Starting, Stopping, Unready};
use hotspare_config::{Config, Group};
use hotspare_core::NodeId;
use hotspare_core::eligibility::{CandidateCondition, Cause, Reason, Subcause, describe};
use hotspare_core::takeover::{
    CandidateFacts, ClusterFacts, Evidence, GroupFacts, Readiness, VoteEvidence,
};
use hotspare_ipc::reachability::Reachability;
use hotspare_ipc::status::voter::{ReportedCandidate, Takeover, UnitFailure, VoterGroup};
use hotspare_ipc::{CandidateSummary, GroupStatus, ResyncSummary, Role};
use hotspare_ui::format::span;
use std::collections::BTreeMap;

/// Age at which a report is stale. Candidates report every second.
const REPORT_EXPIRY_MS: u64 = 3500;

/// The reported state of a candidate.
#[derive(Clone, Debug, Default)]
pub struct CandidateState {
    pub name: String,
    /// `None` if the node has not reported recently.
    pub condition: Option<CandidateCondition>,
    /// The node's own description of its state.
    pub state: String,
    /// The node's problems; `None` until its report arrives.
    pub reasons: Option<Vec<Reason>>,
    pub evidence: Option<Evidence<String>>,
    pub paused: bool,
    pub failed: Option<UnitFailure>,
    pub moved: Option<Takeover>,
    pub catching_up: Option<ResyncSummary>,
    /// The voters that the node reaches, if it has reported them.
    pub voters: Option<Vec<String>>,
    /// Why it does not report, if it is up.
    pub absence: Option<Absence>,
    /// Its condition has arrived, but not its reasons.
    pub lacks_report: bool,
    pub lacks_notifier: bool,
}

/// The state of a group with services, as seen from this node.
#[derive(Clone, Debug)]
pub struct GroupState<'a> {
    pub group: &'a Group,
    pub candidates: Vec<CandidateState>,
    /// Time since the group was last fully up on any node.
    pub served_ms: Option<u64>,
    pub copies: Vec<String>,
    pub cut_off: Option<QuorumLoss>,
    pub reachability: Option<Reachability>,
    /// The voters that are up, but do not answer.
    pub absent_voters: BTreeMap<String, Absence>,
}

/// Why this node has no quorum.
#[derive(Clone, Debug)]
pub struct QuorumLoss {
    pub reachable_voters: Vec<String>,
    /// Whether this node's voter list is rejected, and is evidently the wrong one.
    pub rejected: bool,
}

impl<'a> GroupState<'a> {
    /// Merges the arbiter's and the lease client's view. Returns `None` if neither knows the group.
    pub fn merge(
        group: &'a Group,
        me: &str,
        voter: Option<&VoterGroup>,
        here: Option<&GroupStatus>,
    ) -> Option<Self> {
        if here.is_none() && voter.is_none() {
            return None;
        }

        let reports = voter.map_or(&[][..], |voter| &voter.reports);
        let record = voter.and_then(VoterGroup::record);
        let candidate = |name: &String| {
            let report = reports.iter().find(|report| report.node == *name);
            match (report, here) {
                (Some(report), _) if is_current(report, reports) => {
                    from_report(report.clone(), me, here)
                }
                // There is no report if this node is not a voter, or the candidate has sent none since the arbiter started.
                (_, Some(here)) if name == me || report.is_none() => {
                    from_lease_client(name, me, here)
                }
                _ => {
                    let holds = report.is_none()
                        && record.is_some_and(|record| record.holder.as_ref() == Some(name));
                    CandidateState {
                        name: name.clone(),
                        condition: holds.then_some(Primary),
                        ..CandidateState::default()
                    }
                }
            }
        };

        // The lease client hears a majority, whereas the local voter may have missed a change while it was off.
        let of_majority = here.filter(|here| here.quorum).map(|here| &here.copies);
        let copies = [
            of_majority,
            record.map(|record| &record.copies),
            here.map(|here| &here.copies),
        ];

        let mut state = GroupState {
            absent_voters: BTreeMap::new(),
            group,
            candidates: group.candidates.iter().map(candidate).collect(),
            reachability: here
                .and_then(|here| here.reachability.clone())
                .or_else(|| voter?.reachability.clone()),
            served_ms: voter.and_then(|voter| voter.served_ms),
            copies: copies
                .into_iter()
                .flatten()
                .find(|copies| !copies.is_empty())
                .cloned()
                .unwrap_or_default(),
            cut_off: here.filter(|here| !here.quorum).map(|here| QuorumLoss {
                reachable_voters: voters_of(here),
                rejected: has_wrong_voter_list(here, me),
            }),
        };
        discount_failed_voters(&mut state);
        Some(state)
    }

    pub fn with(&self, condition: CandidateCondition) -> impl Iterator<Item = &CandidateState> {
        self.candidates
            .iter()
            .filter(move |candidate| candidate.condition == Some(condition))
    }

    pub fn primary(&self) -> Option<&CandidateState> {
        self.with(Primary).chain(self.with(Incomplete)).next()
    }

    /// Returns the node on which `hotspare volume repair` has stopped the services.
    pub fn repairing_node(&self) -> Option<&String> {
        let node = self
            .primary()
            .filter(|it| it.has_subcause(Subcause::Repair));
        node.map(|it| &it.name)
    }

    /// Returns the standbys that would accept a switchover, which a pause alone does not prevent.
    pub fn switchover_targets(&self) -> impl Iterator<Item = &CandidateState> {
        let only_waits = |it: &CandidateState| it.paused && it.faults().len() == 1;
        self.with(Ready)
            .chain(self.with(Unready).filter(move |it| only_waits(it)))
    }

    /// Returns whether an operator has stopped the group, and no node still runs it.
    pub fn is_stopped(&self) -> bool {
        self.cut_off.is_none()
            && self.reporting().any(|it| it.has(Cause::Stopped))
            && self
                .reporting()
                .all(|it| matches!(it.condition, Some(Ready | Unready)))
    }

    /// Returns the reachable voters according to the primary, or else to any reporting candidate.
    pub fn answering(&self) -> Option<&Vec<String>> {
        self.primary()
            .into_iter()
            .chain(self.reporting())
            .find_map(|candidate| candidate.voters.as_ref())
    }

    /// Returns the candidates that have reported recently.
    pub fn reporting(&self) -> impl Iterator<Item = &CandidateState> {
        self.candidates.iter().filter(|it| it.condition.is_some())
    }

    /// Returns the names of the other candidates.
    pub fn missing(&self) -> Vec<String> {
        self.candidates
            .iter()
            .filter(|it| it.condition.is_none())
            .map(|it| it.name.clone())
            .collect()
    }

    pub fn lacks_vote(&self, voter: &String) -> bool {
        let answering = self
            .cut_off
            .as_ref()
            .map(|loss| &loss.reachable_voters)
            .or(self.answering());
        answering.is_some_and(|all| !all.contains(voter))
    }

    pub fn candidate(&self, name: &str) -> Option<&CandidateState> {
        self.candidates
            .iter()
            .find(|candidate| candidate.name == name)
    }

    /// Names the group and its primary, as part of a headline.
    pub fn runs_on(&self) -> String {
        format!(
            "{} runs on {}",
            self.group.name,
            self.primary().map_or("no node", |primary| &primary.name)
        )
    }

    /// Returns what other nodes observe of the addresses, if that refers to the current primary.
    pub fn observations(&self) -> Option<&Reachability> {
        let primary = self.primary()?;
        self.reachability
            .as_ref()
            .filter(|observed| observed.primary == primary.name)
    }

    fn facts(&self) -> GroupFacts {
        let holder = self.primary().or_else(|| self.with(Starting).next());
        let candidates = self.candidates.iter().map(|candidate| CandidateFacts {
            node: NodeId::from_name(&candidate.name),
            readiness: candidate.readiness(),
            evidence: candidate
                .evidence()
                .map_nodes(|name| NodeId::from_name(name)),
        });
        GroupFacts {
            is_pinned: holder.is_some_and(|holder| holder.has(Cause::Pinned)),
            has_promise: self.has_promise(),
            ..self.group.facts(
                holder.map(|holder| holder.name.as_str()),
                candidates.collect(),
            )
        }
    }

    /// Returns whether a candidate has promised not to take over without the vote of a pinned primary.
    pub fn has_promise(&self) -> bool {
        self.candidates
            .iter()
            .any(|node| node.has(Cause::Promised) || node.has(Cause::Pinned))
    }
}

/// Returns the input of a forecast.
pub fn facts(config: &Config, groups: &[GroupState]) -> ClusterFacts {
    config.facts(groups.iter().map(GroupState::facts).collect())
}

impl CandidateState {
    /// Treats missing reasons as a fault.
    pub fn require_reasons(&mut self) {
        if matches!(self.condition, Some(Ready | Primary)) {
            self.lacks_report = self.reasons.is_none();
            self.reasons.get_or_insert_with(|| {
                vec![Reason::new(
                    Cause::Other,
                    "its full report has not arrived yet",
                )]
            });
        }
    }

    pub fn has_subcause(&self, subcause: Subcause) -> bool {
        let reasons = self.reasons();
        reasons.iter().any(|reason| reason.has_subcause(subcause))
    }

    /// Describes why the node is not a healthy standby.
    pub fn problem(&self) -> Explanation {
        match (&self.failed, self.condition) {
            (Some(failed), _) => format!(
                "{} failed on {}",
                failure::failed_subject(&failed.what),
                self.name
            )
            .into(),
            (None, None) => self.absence.as_ref().map_or_else(
                || Explanation::Unreachable(vec![self.name.clone()]),
                |it| it.reason.clone().into(),
            ),
            (None, Some(condition)) if condition != Stopping && !self.faults().is_empty() => {
                Explanation::reported(&self.name, &describe(&self.faults()))
            }
            (None, Some(_)) => Explanation::reported(&self.name, &self.state),
        }
    }

    /// Returns the node's problems.
    pub fn reasons(&self) -> Vec<Reason> {
        self.reasons.clone().unwrap_or_default()
    }

    /// Returns the reasons that are more than advice.
    pub fn faults(&self) -> Vec<Reason> {
        self.reasons()
            .into_iter()
            .filter(|reason| !reason.is_advisory())
            .collect()
    }

    /// Returns the node's evidence for a takeover. Until its report arrives, the voters that it reaches stand in.
    pub fn evidence(&self) -> Evidence<String> {
        self.evidence
            .clone()
            .unwrap_or_else(|| Evidence::assumed(self.voters.iter().flatten().cloned()))
    }

    /// Returns the voters that answer this node, but do not renew its lease, or do so too late.
    pub fn voters_not_renewing(&self) -> Vec<String> {
        let votes = self.evidence().votes.into_iter();
        let useless = votes.filter(|(_, vote)| {
            matches!(
                vote,
                VoteEvidence::NotRenewing { .. } | VoteEvidence::Distant { .. }
            )
        });
        useless.map(|(voter, _)| voter).collect()
    }

    pub fn readiness(&self) -> Readiness {
        match self.condition {
            Some(Ready) => Readiness::of(true, &self.reasons()),
            Some(Unready) => Readiness::of(false, &self.reasons()),
            _ => Readiness::Ineligible,
        }
    }

    pub fn has(&self, cause: Cause) -> bool {
        self.reasons().iter().any(|reason| reason.cause == cause)
    }

    /// Returns the node's entry in the node table.
    pub fn cell(&self) -> String {
        match (&self.failed, self.condition) {
            (Some(failed), Some(Unready)) => {
                format!("failed; retry in {}", span(failed.retry_ms))
            }
            _ => self.role().into(),
        }
    }

    pub fn role(&self) -> &'static str {
        match self.condition {
            Some(Unready) if self.has(Cause::Stopped) => "stopped",
            Some(Unready) => "not ready",
            Some(Ready) => "standby",
            Some(Primary) => "primary",
            Some(Incomplete) => "primary (partial)",
            None if self.absence.is_some() => "no report",
            condition => condition.map_or("unreachable", CandidateCondition::as_str),
        }
    }
}

/// Just after a failover, the new primary still counts the voter of the failed node as one that withholds its vote.
fn discount_failed_voters(state: &mut GroupState) {
    let missing = state.missing();
    for node in &mut state.candidates {
        let evidence = node.evidence();
        let has_failed = |voter: &String| {
            missing.contains(voter)
                && evidence.vote(voter) == VoteEvidence::NotRenewing { refuses: false }
        };
        node.voters
            .iter_mut()
            .for_each(|voters| voters.retain(|voter| !has_failed(voter)));
    }
}

/// Returns whether `report` is recent, and not that of a primary whose successor has reported since.
fn is_current(report: &ReportedCandidate, all: &[ReportedCandidate]) -> bool {
    let is_primary = |report: &ReportedCandidate| matches!(report.condition, Primary | Incomplete);
    let is_superseded = is_primary(report)
        && all
            .iter()
            .any(|other| is_primary(other) && other.heard_ms < report.heard_ms);
    report.heard_ms < REPORT_EXPIRY_MS && !is_superseded
}

/// Returns whether a node holds the lease, although its last message is so old that it must have renewed it since.
pub fn is_unheard_holder(node: &CandidateSummary, here: &GroupStatus) -> bool {
    node.holder && node.silent_ms.is_none_or(|ms| ms > here.lease_ms * 3 / 2)
}

/// Returns whether this node's own voter rejects its list or, without one, no voter accepts it. A refusal by another
/// voter does not show which side has missed a change.
fn has_wrong_voter_list(here: &GroupStatus, me: &str) -> bool {
    match here.voters.iter().find(|voter| voter.name == me) {
        Some(own) => own.refuses,
        None => here.voters.iter().any(|voter| voter.refuses) && voters_of(here).is_empty(),
    }
}

fn voters_of(here: &GroupStatus) -> Vec<String> {
    here.voters
        .iter()
        .filter(|voter| voter.answering && !voter.refuses)
        .map(|voter| voter.name.clone())
        .collect()
}

fn from_report(report: ReportedCandidate, me: &str, here: Option<&GroupStatus>) -> CandidateState {
    let line = here.and_then(|here| here.candidates.iter().find(|line| line.name == report.node));
    let direct = line.and_then(|line| line.evidence.clone());
    // A node sends its reasons at once, but its condition at intervals, which a shutdown cuts short.
    let has_left = report.condition == Ready
        && report
            .reasons
            .iter()
            .flatten()
            .any(|reason| matches!(reason.cause, Cause::Out | Cause::NotStandby));
    CandidateState {
        evidence: if report.node == me {
            direct.or(report.evidence)
        } else {
            report.evidence.or(direct)
        },
        name: report.node,
        condition: Some(if has_left { Unready } else { report.condition }),
        state: report.state,
        reasons: report.reasons.or_else(|| line?.reasons.clone()),
        paused: report.paused,
        lacks_notifier: report.lacks_notifier,
        failed: report.failed,
        moved: report.moved,
        catching_up: report.catching_up,
        voters: Some(report.voters),
        ..CandidateState::default()
    }
}

/// Derives a candidate's state from the local lease client, for when the arbiter has no report.
fn from_lease_client(name: &str, me: &str, here: &GroupStatus) -> CandidateState {
    let line = here.candidates.iter().find(|line| line.name == name);
    let state = if name == me {
        here.state.clone()
    } else {
        String::new()
    };
    CandidateState {
        name: name.into(),
        condition: line.and_then(|line| condition_of(line, name == me, here)),
        state,
        reasons: line.and_then(|line| line.reasons.clone()),
        evidence: line.and_then(|line| line.evidence.clone()),
        voters: Some(voters_of(here)),
        lacks_notifier: line.is_some_and(|line| line.lacks_notifier),
        paused: here.paused,
        ..CandidateState::default()
    }
}

fn condition_of(
    node: &CandidateSummary,
    is_me: bool,
    here: &GroupStatus,
) -> Option<CandidateCondition> {
    let has_stopped_unit = node
        .reasons
        .iter()
        .flatten()
        .any(|reason| reason.cause == Cause::UnitStopped);
    Some(match node.serving {
        _ if is_me && here.role == Role::Starting => Starting,
        _ if is_me && here.role == Role::Stopping => Stopping,
        _ if node.holder && has_stopped_unit => Incomplete,
        Some(false) if node.holder && here.stopping.is_some() => Stopping,
        Some(false) if node.holder => Starting,
        None if !is_me && is_unheard_holder(node, here) => return None,
        _ if node.holder => Primary,
        _ if node.ready => Ready,
        _ if !is_me && node.silent_ms.is_none_or(|ms| ms >= REPORT_EXPIRY_MS) => return None,
        _ => Unready,
    })
}
