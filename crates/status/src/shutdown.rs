//! Predicts whether shutting this node down would stop a service.

use crate::select;
use crate::snapshot::Snapshot;
use crate::{forecast, group};
use hotspare_core::NodeId;
use hotspare_core::takeover::{Loss, VoteEvidence};
use hotspare_ui::args::WhatIf;

/// Returns a warning if shutting this node down would stop a service.
pub fn shutdown_warning(snapshot: &Snapshot) -> Option<String> {
    let Snapshot { config, me, .. } = snapshot;
    let all = snapshot.groups();
    // A manual pair continues only through the handover at shutdown.
    let loss = Loss {
        is_switchover: config.is_manual_pair(),
        ..Loss::of(NodeId::from_name(me))
    };
    let outlooks = group::facts(config, &all).forecast(&loss);
    let event = WhatIf::Lost {
        nodes: vec![me.clone()],
    };

    let mut lines = Vec::new();
    for state in all
        .iter()
        .filter(|state| state.primary().is_some() && state.cut_off.is_none())
    {
        let is_moving = snapshot
            .local_group(&state.group.name)
            .is_some_and(|here| here.stopping.is_some());
        if !is_moving && outlooks[&state.group.id].primary.is_none() {
            lines.push(format!(
                "warning: shutting {me} down stops {}",
                forecast::predict(config, &all, state, &event)
            ));
        }
    }
    quorum_warning(snapshot).or((!lines.is_empty()).then(|| lines.join("\n")))
}

/// Returns a warning if another node has quorum only with this node's vote.
pub fn quorum_warning(snapshot: &Snapshot) -> Option<String> {
    let Snapshot { config, me, .. } = snapshot;
    // The survivor of a fence pair continues after fencing, and the primary of a manual pair needs no quorum.
    if config.is_pair() {
        return None;
    }

    let majority = hotspare_core::majority(config.voters.len());
    snapshot.groups().iter().find_map(|group| {
        let others = group.primary().into_iter().chain(&group.candidates);
        let other = others
            .filter(|node| node.name != *me)
            .find(|node| node.voters.is_some())?;
        let mut reachable = other
            .voters
            .clone()
            .filter(|_| !other.has(hotspare_core::eligibility::Cause::Pinned))?;
        // The evidence, on which the forecast relies, can be newer than that list.
        reachable.retain(|voter| other.evidence().vote(voter) != VoteEvidence::Unreachable);

        let waiting = other.voters_not_renewing();
        let usable: Vec<&String> = reachable
            .iter()
            .filter(|voter| !waiting.contains(voter))
            .collect();
        let missing = select(&config.voters, |voter| !reachable.contains(voter));
        let cause = match missing.is_empty() {
            true if !waiting.is_empty() => {
                format!(
                    "voters that do not renew the lease in time: {}",
                    waiting.join(", ")
                )
            }
            true => "there is no spare voter".into(),
            false => format!("unreachable voters: {}", missing.join(", ")),
        };
        let can_be_pinned = config.voters.len() >= 3 && config.voters.contains(&other.name);
        let effect = if can_be_pinned {
            "nothing can fail over"
        } else {
            "its services stop"
        };
        (usable.contains(&me) && usable.len() == majority).then(|| {
            format!("warning: the cluster loses quorum and {effect} while {me} is down ({cause})")
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{healthy, witness_is_quarantined};

    #[test]
    fn a_quarantined_voter_is_no_spare_vote() {
        let mut snapshot = healthy();
        assert_eq!(shutdown_warning(&snapshot), None);
        witness_is_quarantined(&mut snapshot);
        assert!(
            quorum_warning(&snapshot)
                .unwrap()
                .contains("do not renew the lease in time: witness")
        );
    }
}
