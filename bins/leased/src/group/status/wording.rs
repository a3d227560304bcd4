//! The sentences in a group's status.

use crate::messages;
use hotspare_config::{Config, Group};
use hotspare_core::NodeId;
use hotspare_core::eligibility::{Cause, EligibilityImpact, Reason, describe};
use hotspare_core::lease::{PhaseName, Status};
use hotspare_core::takeover::{
    CandidateFacts, Evidence, GroupFacts, Loss, Obstacle, Outlook, Readiness,
};
use hotspare_ipc::{CandidateSummary, GroupStatus};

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
}

impl StateWording<'_> {
    /// Describes the current state and all problems.
    pub fn summary(&self) -> String {
        let reasons = &self.reasons;
        let problems = reasons
            .iter()
            .filter(|reason| !reason.is_advisory())
            .map(|reason| match reason.cause {
                Cause::Unhealthy => format!("unhealthy: {}", reason.text),
                Cause::Replica => format!("not eligible: {}", reason.text),
                _ => reason.text.clone(),
            });
        self.activity(reasons)
            .into_iter()
            .chain(problems)
            .collect::<Vec<_>>()
            .join("; ")
    }

    /// Describes what this node is doing, unless it is only waiting for one of `reasons` to clear.
    fn activity(&self, reasons: &[Reason]) -> Option<String> {
        let StateWording { config, status, .. } = self;
        let blocks = |reason: &Reason| {
            reason.effect == EligibilityImpact::Ineligible && reason.cause != Cause::Replica
        };

        Some(match status.phase {
            PhaseName::Held if !status.quorum => "holds the lease but cannot renew it".into(),
            PhaseName::Held if self.group.is_lock() => "held by a script".into(),
            PhaseName::Held if status.role_up => "serving".into(),
            PhaseName::Held => "holds the lease; the role is starting".into(),
            PhaseName::Yielding if self.stopping.is_empty() => {
                "stopping services for a handover".into()
            }
            PhaseName::Yielding => format!("stopping {} for a handover", self.stopping),
            PhaseName::HandingOver => "handing over".into(),
            PhaseName::Lost => {
                let unit = self.group.unit_name("cluster-prove", "service");
                format!(
                    "lost the lease; waiting for the proof that its services have stopped (systemctl start {unit})"
                )
            }
            PhaseName::Confirming => "named as successor; confirming".into(),
            _ if status.expects => {
                "about to take over; waiting for the primary to stop or its lease to expire".into()
            }
            _ if reasons.iter().any(blocks) => return None,
            _ if self.group.is_lock() => "free, or held elsewhere".into(),
            _ => match status.live {
                Some(live) => format!("standby for {}", config.node_name(live.holder)),
                None => match status.elsewhere {
                    // A new primary's announcement can arrive before the voters' replies.
                    Some(node) if self.shares_config => {
                        format!("standby for {}", config.node_name(node))
                    }
                    Some(_) => hotspare_ipc::OTHER_VOTERS.into(),
                    None => "standby; there is no primary".into(),
                },
            },
        })
    }
}

/// Describes in each of the `groups` what would happen if this node, `me`, died now.
pub fn add_forecasts(config: &Config, me: &str, groups: &mut [GroupStatus]) {
    let loss = Loss::of(NodeId::from_name(me));
    let mut services = Vec::new();
    let mut outlooks = std::collections::BTreeMap::new();
    for status in groups.iter() {
        let Some(group) = config.group(&status.name) else {
            continue;
        };
        if group.is_lock() {
            let mut alone = config.facts(vec![facts(group, status)]);
            alone.rooms.clear(); // a lock needs no room
            outlooks.extend(alone.forecast(&loss));
        } else {
            services.push(facts(group, status));
        }
    }
    outlooks.extend(config.facts(services).forecast(&loss));

    for status in groups {
        let Some(group) = config.group(&status.name) else {
            continue;
        };
        status.if_this_node_died =
            describe_outlook(config, group, me, status, &outlooks[&group.id]);
    }
}

fn facts(group: &Group, status: &GroupStatus) -> GroupFacts {
    // Locks report no evidence, so this node's view of the voters stands in.
    let answering = status.voters.iter().filter(|voter| voter.answering);
    let assumed = Evidence::assumed(answering.map(|voter| voter.name.clone()));

    let candidate = |node: &CandidateSummary| CandidateFacts {
        node: NodeId::from_name(&node.name),
        readiness: match node.holder {
            true => Readiness::Ineligible,
            false => Readiness::of(node.ready, node.reasons.as_deref().unwrap_or_default()),
        },
        evidence: node
            .evidence
            .as_ref()
            .unwrap_or(&assumed)
            .map_nodes(|name| NodeId::from_name(name)),
    };

    GroupFacts {
        is_pinned: status.pin.as_ref().is_some_and(|pin| pin.effective),
        has_promise: status.pin.as_ref().is_some_and(|pin| pin.node.is_some()),
        ..group.facts(
            status.holder.as_deref(),
            status.candidates.iter().map(candidate).collect(),
        )
    }
}

fn describe_outlook(
    config: &Config,
    group: &Group,
    me: &str,
    status: &GroupStatus,
    outlook: &Outlook,
) -> String {
    let Some(primary) = &status.holder else {
        return "there is no primary".into();
    };
    if primary != me {
        return match outlook.keeps_lease {
            false => format!("{primary} would lose quorum and stop"),
            true if outlook.primary != Some(NodeId::from_name(primary)) => {
                format!("{primary} would stop this group to make room for another")
            }
            true if config.fence_votes() => {
                format!("{primary} would stay primary once {me} is fenced")
            }
            true => format!("{primary} would stay primary, without this standby"),
        };
    }

    let takeover = format!("`hotspare force --takeover-from {me}`");
    if status.pin.as_ref().is_some_and(|pin| pin.node.is_some()) {
        return format!("no failover: {me} is pinned, so a standby would need {takeover}");
    }
    let Some(successor) = outlook.primary else {
        let is_ready = |node: &NodeId| {
            status
                .candidates
                .iter()
                .any(|it| it.ready && NodeId::from_name(&it.name) == *node)
        };
        return match outlook
            .obstacles
            .iter()
            .find(|(node, obstacle)| **obstacle == Obstacle::NoRoom || is_ready(node))
        {
            Some((_, Obstacle::NoRoom)) => "no failover: no standby would have room",
            Some(_) => "no failover: quorum would be lost",
            None => "no failover: no other candidate is eligible",
        }
        .into();
    };

    let name = config.node_name(successor);
    let budget = messages::span(group.outage_budget);
    let takeover = match outlook.obstacles.get(&successor) {
        _ if config.is_manual_pair() && !config.is_address_pair() => {
            format!("manual failover: {name} would take over after {takeover}")
        }
        None if config.fence_votes() => format!("{name} would take over once {me} is fenced"),
        None => format!("{name} would take over within {budget}"),
        Some(Obstacle::Fencing) => {
            format!("{name} would take over once {me} is fenced, but may be unable to fence it")
        }
        Some(Obstacle::NoRoom) => {
            format!("{name} would take over, unless other groups use up its room")
        }
        Some(Obstacle::Faulty) => format!("{name} would try to take over"),
        Some(_) => format!("{name} would take over, but not within {budget}"),
    };

    let reasons = status
        .candidates
        .iter()
        .filter(|node| node.name == name)
        .flat_map(|node| &node.reasons)
        .flatten();
    let faults =
        describe(reasons.filter(|reason| !reason.is_advisory() && reason.cause != Cause::Full));
    if faults.is_empty() {
        takeover
    } else {
        format!("{takeover}; it reports: {faults}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_ipc::VoterSummary;

    #[test]
    fn a_standby_is_promised_only_the_groups_that_fit() {
        let text = include_str!("../../../../../kdl-examples/three-node.kdl")
            .replace("node \"beta\"", "node \"beta\" room=1");
        let extra = "group \"extra\" { candidates \"alpha\" \"beta\"; unit \"a.service\"; }\n";
        let config = Config::parse("cluster.kdl", &(text + extra)).unwrap();
        let voter = |name: &String| VoterSummary {
            name: name.clone(),
            answering: true,
            silent_ms: None,
            refuses: false,
        };
        let mut groups = ["default", "extra"].map(|name| GroupStatus {
            name: name.into(),
            holder: Some("alpha".into()),
            voters: config.voters.iter().map(voter).collect(),
            candidates: vec![CandidateSummary {
                name: "beta".into(),
                ready: true,
                ..CandidateSummary::default()
            }],
            ..GroupStatus::default()
        });
        add_forecasts(&config, "alpha", &mut groups);
        assert!(
            groups[0]
                .if_this_node_died
                .starts_with("beta would take over within")
        );
        assert_eq!(
            groups[1].if_this_node_died,
            "no failover: no standby would have room"
        );
        groups[0].candidates[0].reasons = Some(vec![Reason::new(Cause::Unhealthy, "cannot start")]);
        add_forecasts(&config, "alpha", &mut groups);
        assert_eq!(
            groups[0].if_this_node_died,
            "beta would try to take over; it reports: cannot start"
        );
    }
}
