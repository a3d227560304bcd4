//! The sentences in a group's status.

use crate::messages;
use hotspare_config::{Config, Group};
use hotspare_core::eligibility::{Cause, EligibilityImpact, Reason, restriction};
use hotspare_core::lease::{PhaseName, Status};
use hotspare_core::takeover::{Evidence, FenceEvidence, Obstacle, Quorum, VoteEvidence};
use hotspare_local::health::NOT_WELL;
use hotspare_local::{CandidateSummary, VoterSummary};

const SERVING: &str = "serving";

/// The facts from which this node's state is described.
pub struct StateWording<'a> {
    pub config: &'a Config,
    pub group: &'a Group,
    pub status: &'a Status,
    pub reasons: Vec<Reason>,
    /// The units that a handover is waiting for.
    pub stopping: String,
    /// The primary that the voters do not know yet has this node's configuration.
    pub shares_config: bool,
    pub unhealthy: &'a str,
}

impl StateWording<'_> {
    pub fn summary(&self) -> String {
        self.describe(&self.reasons)
    }

    /// Describes the current state and all problems.
    fn describe(&self, reasons: &[Reason]) -> String {
        let problems = reasons.iter().filter(|reason| !reason.is_advisory()).map(|reason| match reason.cause {
            Cause::Unhealthy => format!("unhealthy: {}", reason.text),
            Cause::Replica => format!("not eligible: {}", reason.text),
            _ => reason.text.clone(),
        });
        self.activity(reasons).into_iter().chain(problems).collect::<Vec<_>>().join("; ")
    }

    /// Returns the summary with the exact phrases that older commands match on.
    pub fn legacy_state(&self) -> String {
        let mut reasons = self.reasons.clone();
        reasons.retain(|reason| reason.cause != Cause::Unhealthy);
        match reasons.first().map(|reason| reason.cause) {
            Some(Cause::Out) if self.status.lease_term.is_none() => return hotspare_local::OUT.into(),
            Some(Cause::Full) => return hotspare_local::FULL.into(),
            _ => {}
        }
        let summary = self.describe(&reasons);
        let state = summary.strip_prefix(SERVING).map(|rest| format!("leads{rest}")).unwrap_or(summary);
        if self.unhealthy.is_empty() { state } else { format!("{state}{NOT_WELL}{}", self.unhealthy) }
    }

    /// Describes what this node is doing, unless it is only waiting for one of `reasons` to clear.
    fn activity(&self, reasons: &[Reason]) -> Option<String> {
        let StateWording { config, status, .. } = self;
        let blocks = |reason: &Reason| reason.effect == EligibilityImpact::Ineligible && reason.cause != Cause::Replica;
        Some(match status.phase {
            PhaseName::Held if !status.quorum => "holds the lease but cannot renew it".into(),
            PhaseName::Held if self.group.is_lock() => "held by a script".into(),
            PhaseName::Held if status.role_up => SERVING.into(),
            PhaseName::Held => "holds the lease; the role is starting".into(),
            PhaseName::Yielding if self.stopping.is_empty() => "stopping services for a handover".into(),
            PhaseName::Yielding => format!("stopping {} for a handover", self.stopping),
            PhaseName::HandingOver => "handing over".into(),
            PhaseName::Lost => {
                let unit = self.group.unit_name("cluster-prove", "service");
                format!("lost the lease; waiting for the proof that its services have stopped (systemctl start {unit})")
            }
            PhaseName::Confirming => "named as successor; confirming".into(),
            _ if status.expects => "about to take over; waiting for the primary to stop or its lease to expire".into(),
            _ if reasons.iter().any(blocks) => return None,
            _ if self.group.is_lock() => "free, or held elsewhere".into(),
            _ => match status.live {
                Some(live) => format!("standby for {}", config.node_name(live.holder)),
                None => match status.elsewhere {
                    // A new primary's announcement can arrive before the voters' replies.
                    Some(node) if self.shares_config => {
                        format!("standby for {}", config.node_name(node))
                    }
                    Some(_) => hotspare_local::OTHER_VOTERS.into(),
                    None => "standby; there is no primary".into(),
                },
            },
        })
    }
}

/// Describes what would happen if this node, `me`, died now.
pub fn if_node_died(
    config: &Config,
    group: &Group,
    me: &String,
    candidates: &[CandidateSummary],
    voters: &[VoterSummary],
) -> String {
    let Some(primary) = candidates.iter().find(|node| node.holder).map(|node| &node.name) else {
        return "there is no primary".into();
    };
    let remaining = voters.iter().filter(|voter| voter.answering && voter.name != *me);
    if primary != me {
        return match remaining.count() >= hotspare_core::majority(voters.len()) {
            _ if config.fence_votes() => format!("{primary} would stay primary once {me} is fenced"),
            true => format!("{primary} would stay primary, without this standby"),
            false => format!("{primary} would lose quorum and stop"),
        };
    }
    // Locks and older releases report no evidence, so this node's view of the voters stands in.
    let votes = remaining.map(|voter| (voter.name.clone(), VoteEvidence::OlderRelease)).collect();
    let assumed = Evidence { votes, fence: Some(FenceEvidence::Passed) };
    let quorum =
        Quorum { voters: &config.voters, fence_pair: config.fence_votes(), outage_budget: group.outage_budget };
    let is_last_resort =
        |node: &CandidateSummary| node.reasons.as_deref().and_then(restriction) == Some(EligibilityImpact::LastResort);
    let standbys = candidates.iter().filter(|node| node.name != *me && (node.ready || is_last_resort(node)));
    let outcomes = standbys.map(|node| {
        (node, quorum.assess_takeover(std::slice::from_ref(me), node.evidence.as_ref().unwrap_or(&assumed)))
    });
    let Some((successor, outcome)) = outcomes.min_by_key(|(node, outcome)| (outcome.is_err(), !node.ready)) else {
        return "no failover: no other candidate is eligible".into();
    };
    let name = &successor.name;
    let budget = messages::span(group.outage_budget);
    match outcome {
        Ok(()) if quorum.fence_pair => format!("{name} would take over once {me} is fenced"),
        Ok(()) => format!("{name} would take over within {budget}"),
        Err(Obstacle::Fencing) => {
            format!("{name} would take over once {me} is fenced, but its fence test has not passed")
        }
        Err(Obstacle::SlowVoters(_)) => format!("{name} would take over, but not within {budget}"),
        Err(Obstacle::TooFewVoters | Obstacle::Voters(_)) => "no failover: quorum would be lost".into(),
    }
}
