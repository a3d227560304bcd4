//! Predicts the effect of a failure by running the daemons' own rules in virtual time, from the current state.

mod simulation;

use crate::args::WhatIf;
use crate::state::assessment::{span, takeover};
use crate::state::group::{CandidateState, GroupState};
use hotspare_config::{Config, Group};
use hotspare_core::eligibility::{self, Cause, EligibilityImpact, Reason, restriction};
use hotspare_core::lease::{Input, Request};
use hotspare_core::placement::{self, PlacementPlan};
use hotspare_core::takeover::Obstacle;
use hotspare_core::{GroupId, NodeId};
use hotspare_replicate::DISK_TIMEOUT;
use hotspare_wire::CandidateCondition;
use simulation::{Outcome, simulate};
use std::collections::BTreeMap;

impl WhatIf {
    /// Returns the nodes that become unreachable.
    pub fn lost_nodes(&self) -> &[String] {
        match self {
            WhatIf::Lost { nodes } | WhatIf::CutOff { nodes } => nodes,
            _ => &[],
        }
    }

    /// Returns whether the primary releases the lease voluntarily. The last in-sync replica waits for its disk instead.
    fn releases_lease(&self, facts: &GroupState) -> bool {
        match self {
            WhatIf::Fails { group } | WhatIf::Switchover { group } => *group == facts.group.name,
            WhatIf::Stalled { node } => {
                facts.copies.len() > 1 && facts.primary().is_some_and(|candidate| candidate.name == *node)
            }
            WhatIf::Lost { .. } | WhatIf::CutOff { .. } => false,
        }
    }
}

/// Describes the effect of `event` on one group, taking the placement of all groups into account.
pub fn predict(config: &Config, all: &[GroupState], of: &GroupState, event: &WhatIf) -> String {
    let all: Vec<GroupState> = all.iter().map(|state| exclude_outvoted(config, state, event)).collect();
    let of = &exclude_outvoted(config, of, event);
    let trigger = match of.primary() {
        _ if of.cut_off.is_some() => {
            "is in an unknown state, because this node has no quorum (see `hotspare status`)".into()
        }
        Some(primary) => {
            let destination = settled(config, &all, event).get(&of.group.id).copied();
            let successor = destination.and_then(|id| of.candidate(config.node_name(id)));
            describe(config, of, primary, event, destination)
                + &successor.map(|node| caveat(config, of, node, event)).unwrap_or_default()
        }
        None => "is not running (see `hotspare status`)".into(),
    };
    format!("{}: {trigger}", of.group.name)
}

/// Marks the standbys that would not get a majority after `event` as ineligible.
fn exclude_outvoted<'a>(config: &Config, state: &GroupState<'a>, event: &WhatIf) -> GroupState<'a> {
    let mut result = state.clone();
    let may_bid = |node: &CandidateState| {
        node.condition == Some(CandidateCondition::Ready) || is_last_resort(node) || lacks_only_room(node)
    };
    for node in result.candidates.iter_mut().filter(|node| may_bid(node)) {
        if let Some(obstacle @ Obstacle::Voters(_)) = state.obstacle(config, node, event.lost_nodes()) {
            let text = takeover::explain(config, state, node, &obstacle).reasons.join("; ");
            node.reasons = Some(vec![Reason::new(Cause::NoQuorum, text)]);
            node.condition = Some(CandidateCondition::Unready);
        }
    }
    result
}

/// Describes what would delay `successor`, or make it wait for an operator.
fn caveat(config: &Config, state: &GroupState, successor: &CandidateState, event: &WhatIf) -> String {
    match state.obstacle(config, successor, event.lost_nodes()) {
        Some(obstacle @ (Obstacle::Fencing | Obstacle::SlowVoters(_))) => {
            format!("; but {}", takeover::explain(config, state, successor, &obstacle).reasons.join("; "))
        }
        _ => String::new(),
    }
}

/// Returns the final primary of each group. Groups compete for capacity and may follow each other.
fn settled(config: &Config, facts: &[GroupState], event: &WhatIf) -> BTreeMap<GroupId, NodeId> {
    let candidate = facts.iter().map(|facts| {
        let (group, primary) = (facts.group, facts.primary().map(|candidate| candidate.name.as_str()));
        let lost_nodes = |name: &str| {
            event.lost_nodes().iter().any(|node| node == name) || event.releases_lease(facts) && primary == Some(name)
        };
        let eligible = |candidate: &&CandidateState| {
            candidate.condition == Some(CandidateCondition::Ready) || lacks_only_room(candidate)
        };
        let remaining = || facts.candidates.iter().filter(|candidate| !lost_nodes(&candidate.name));
        let falls_back = !matches!(event, WhatIf::Switchover { .. }) && !remaining().any(|node| eligible(&node));
        let ready = remaining()
            .filter(|candidate| eligible(candidate) || falls_back && is_last_resort(candidate))
            .map(|candidate| NodeId::from_name(&candidate.name));
        let primary = primary.filter(|name| !lost_nodes(name)).map(NodeId::from_name);
        (
            group.id,
            group.placement_rules(),
            placement::ObservedGroup { primary_node: primary, ready: ready.collect(), up: primary.is_some() },
        )
    });
    PlacementPlan::new(&candidate.collect::<Vec<_>>(), &config.capacities()).settled()
}

/// Describes the outcome for a running group whose final primary is `destination`.
fn describe(
    config: &Config,
    facts: &GroupState,
    is_primary_now: &CandidateState,
    event: &WhatIf,
    destination: Option<NodeId>,
) -> String {
    let (lost_nodes, primary, releases_lease) = (event.lost_nodes(), &is_primary_now.name, event.releases_lease(facts));
    let asked = releases_lease && matches!(event, WhatIf::Switchover { .. });
    let full =
        facts.candidates.iter().any(|candidate| lacks_only_room(candidate) && !lost_nodes.contains(&candidate.name));
    let restrictions = describe_restrictions(facts, lost_nodes);
    let stays = !lost_nodes.contains(primary) && !releases_lease;
    match destination.map(|id| config.node_name(id)) {
        Some(destination) if stays && destination != primary => {
            return match &facts.group.follows {
                Some(other) => format!("would follow {other} to {destination}"),
                None => format!("would be displaced by a higher-priority group and move to {destination}"),
            };
        }
        None if stays => return "would be displaced by a higher-priority group and stop".into(),
        None if asked && is_primary_now.paused => {
            return "failover is paused, so eligibility is only checked during the switchover".into();
        }
        None if asked => return format!("{primary} would remain primary: no other candidate is ready{restrictions}"),
        None if full => return "no node would take over: higher-priority groups use all capacity".into(),
        _ if stays && lost_nodes.is_empty() => return describe_unchanged(facts, primary, event),
        _ => {}
    }
    if config.fence_votes() && lost_nodes.iter().any(|node| config.voters.contains(node)) {
        return describe_fencing(
            facts,
            config.voters.iter().find(|voter| !lost_nodes.contains(voter)),
            primary,
            lost_nodes,
        );
    }
    let trigger = if asked { Input::Request(Request { id: 1, to: destination, ask: true }) } else { Input::GiveUp };
    let outcome = simulate(config, facts, primary, lost_nodes, destination, releases_lease.then_some(trigger));
    let stops = describe_stop(facts.group, primary, event, &outcome);
    match outcome.primary.map(|id| config.node_name(id)) {
        Some(next) if next == primary => {
            format!("{primary} would remain primary{}", standby_warning(facts, lost_nodes, primary))
        }
        Some(next) => {
            let (waits, out) = match event {
                WhatIf::Stalled { node } => (DISK_TIMEOUT.as_secs() * 1000, std::slice::from_ref(node)),
                _ => (0, lost_nodes),
            };
            let (after, starts) = (span(waits + outcome.after_ms), describe_start(facts.group));
            format!(
                "{next} would take over after {after}, {starts}{stops}{}{}{restrictions}",
                describe_data_loss(facts, lost_nodes),
                standby_warning(facts, out, next)
            )
        }
        None => {
            format!(
                "no node would take over: {}{restrictions}{stops}{}",
                no_takeover_reason(config, lost_nodes, is_primary_now.paused),
                describe_data_loss(facts, lost_nodes)
            )
        }
    }
}

/// Returns whether a standby takes over only if no eligible node does.
fn is_last_resort(candidate: &CandidateState) -> bool {
    candidate.condition == Some(CandidateCondition::Unready)
        && candidate.reasons.as_deref().and_then(restriction) == Some(EligibilityImpact::LastResort)
}

fn lacks_only_room(candidate: &CandidateState) -> bool {
    candidate.reasons().iter().filter(|reason| reason.restricts()).map(|reason| reason.cause).eq([Cause::Full])
}

/// Lists why the remaining standbys are not eligible. Capacity and a pause are explained separately.
fn describe_restrictions(facts: &GroupState, lost_nodes: &[String]) -> String {
    let standbys = facts.candidates.iter().filter(|node| node.condition == Some(CandidateCondition::Unready));
    let explain = |node: &CandidateState| {
        let reasons = node.reasons.iter().flatten().filter(|reason| reason.restricts());
        let text = eligibility::describe(reasons.filter(|reason| !matches!(reason.cause, Cause::Full | Cause::Paused)));
        let effect = if is_last_resort(node) { "only a last resort" } else { "not eligible" };
        (!text.is_empty()).then(|| format!("; {} is {effect}: {text}", node.name))
    };
    standbys.filter(|node| !lost_nodes.contains(&node.name)).filter_map(explain).collect()
}

fn no_takeover_reason(config: &Config, lost_nodes: &[String], paused: bool) -> String {
    let (left, all) = (config.voters.iter().filter(|voter| !lost_nodes.contains(voter)).count(), config.voters.len());
    if left < hotspare_core::majority(all) {
        return format!("no quorum with {left} of {all} voters");
    }
    if paused { "automatic failover is paused" } else { "no other candidate is ready" }.into()
}

/// Describes an event after which all nodes are reachable and the primary is unchanged.
fn describe_unchanged(facts: &GroupState, primary: &str, event: &WhatIf) -> String {
    match event {
        WhatIf::Stalled { node } if node == primary && !facts.group.volumes.is_empty() => {
            format!("{primary} would wait for its disk, blocking the service: no other replica is in sync")
        }
        WhatIf::Stalled { node } if facts.copies.contains(node) => {
            let spare = standby_warning(facts, std::slice::from_ref(node), primary);
            format!(
                "{primary} would remain primary; writes would stall for a few seconds, then continue without the replica on {node}{spare}"
            )
        }
        _ => "nothing would change".into(),
    }
}

/// Describes the loss of one of two voters, where the survivor `other` has to wait for fencing.
fn describe_fencing(facts: &GroupState, other: Option<&String>, primary: &String, lost_nodes: &[String]) -> String {
    let data = describe_data_loss(facts, lost_nodes);
    let ready = |name: &str| {
        facts.candidates.iter().any(|candidate| {
            candidate.name == name
                && (candidate.condition == Some(CandidateCondition::Ready) || is_last_resort(candidate))
        })
    };
    match other {
        Some(_) if !lost_nodes.contains(primary) => {
            format!("{primary} would remain primary once {} is fenced", lost_nodes.join(" and "))
        }
        Some(other) if ready(other) => format!(
            "{other} would take over once {primary} is fenced, by its fence device or manually (hotspare-fence confirm), {}{data}",
            describe_start(facts.group)
        ),
        _ => format!("no node would take over: no other candidate is ready{data}"),
    }
}

/// Returns the group's resources in start order.
fn resources(group: &Group) -> impl DoubleEndedIterator<Item = String> {
    let volumes = group.volumes.iter().map(|volume| format!("the volume {}", volume.name));
    volumes.chain(group.units.iter().cloned()).chain(group.addresses.iter().map(|address| address.net.to_string()))
}

/// Describes what the new primary would start and stop.
fn describe_start(group: &Group) -> String {
    let starts = format!("and start {}", resources(group).collect::<Vec<_>>().join(", "));
    if group.standby_units.is_empty() { starts } else { format!("stop {}, {starts}", group.standby_units.join(", ")) }
}

/// Describes what the old primary would stop, unless it has lost power.
fn describe_stop(group: &Group, primary: &String, event: &WhatIf, outcome: &Outcome) -> String {
    let resources = resources(group).rev().collect::<Vec<_>>().join(", ");
    match (event, outcome.stops_ms) {
        (WhatIf::Lost { nodes }, _) if nodes.contains(primary) => String::new(),
        (_, None) => String::new(),
        (_, Some(_)) if event.lost_nodes().is_empty() => {
            format!("; {primary} would stop {resources} first, which adds to the time")
        }
        (_, Some(ms)) => format!("; {primary} would stop {resources} within {}", span(ms)),
    }
}

/// Describes the data loss, if any, from losing the replicas on `lost_nodes`.
fn describe_data_loss(facts: &GroupState, lost_nodes: &[String]) -> String {
    let copies = &facts.copies;
    if !facts.group.has_data() || copies.is_empty() {
        return String::new();
    }
    if copies.iter().any(|node| !lost_nodes.contains(node)) {
        return "; no acknowledged write would be lost".into();
    }
    let left: Vec<_> = facts.group.candidates.iter().filter(|node| !lost_nodes.contains(node)).cloned().collect();
    let lost =
        if left.is_empty() { "all data".into() } else { format!("writes not yet replicated to {}", left.join(" or ")) };
    let (has, disk) = if copies.len() == 1 { ("has", "that disk") } else { ("have", "these disks") };
    format!("; only {} {has} all acknowledged writes: without {disk}, {lost} would be lost", copies.join(" and "))
}

/// Returns a warning if no eligible standby would remain.
fn standby_warning(facts: &GroupState, lost_nodes: &[String], is_primary_now: &str) -> &'static str {
    let eligible = |condition| matches!(condition, Some(CandidateCondition::Ready | CandidateCondition::Primary));
    let left = facts.candidates.iter().any(|candidate| {
        eligible(candidate.condition) && candidate.name != is_primary_now && !lost_nodes.contains(&candidate.name)
    });
    if left { "" } else { "; no standby would remain" }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forecast(event: &WhatIf, beta: CandidateCondition) -> String {
        forecast_with(include_str!("../../../../kdl-examples/three-node.kdl"), &[], event, beta)
    }

    fn forecast_with(file: &str, copies: &[&str], event: &WhatIf, beta: CandidateCondition) -> String {
        let config = Config::parse("cluster.kdl", file).unwrap();
        let copies = copies.iter().map(|name| (*name).to_owned()).collect();
        let candidate = |name: &str, condition| CandidateState {
            name: name.into(),
            condition: Some(condition),
            voters: Some(config.voters.clone()),
            ..CandidateState::default()
        };
        let candidate = vec![candidate("alpha", CandidateCondition::Primary), candidate("beta", beta)];
        let facts = GroupState {
            group: &config.groups[0],
            candidates: candidate,
            served_ms: None,
            copies,
            cut_off: None,
            reachability: None,
        };
        let facts = [facts];
        predict(&config, &facts, &facts[0], event)
    }

    fn lost(nodes: &[&str]) -> WhatIf {
        WhatIf::Lost { nodes: nodes.iter().map(|name| (*name).to_owned()).collect() }
    }

    #[test]
    fn predicts_the_next_primary() {
        let text = forecast(&lost(&["alpha"]), CandidateCondition::Ready);
        assert!(
            text.starts_with("default: beta would take over after 1.") && text.ends_with("no standby would remain"),
            "{text}"
        );
        assert_eq!(forecast(&lost(&["witness"]), CandidateCondition::Ready), "default: alpha would remain primary");
        assert_eq!(
            forecast(&lost(&["beta"]), CandidateCondition::Ready),
            "default: alpha would remain primary; no standby would remain"
        );
        assert_eq!(
            forecast(&lost(&["alpha"]), CandidateCondition::Unready),
            "default: no node would take over: no other candidate is ready"
        );
        let text = forecast(&lost(&["beta", "witness"]), CandidateCondition::Ready);
        assert!(text.starts_with("default: no node would take over: no quorum with 1 of 3 voters"), "{text}");
        let text = forecast(&WhatIf::Fails { group: "default".into() }, CandidateCondition::Ready);
        assert!(text.starts_with("default: beta would take over after 0."), "{text}");
        let text = forecast(&WhatIf::CutOff { nodes: vec!["alpha".into()] }, CandidateCondition::Ready);
        assert!(text.contains("alpha would stop ") && text.contains(" within 1."), "{text}");
    }

    #[test]
    fn a_switchover_lists_what_stops_and_needs_a_successor() {
        let asked = WhatIf::Switchover { group: "default".into() };
        let text = forecast(&asked, CandidateCondition::Ready);
        assert!(
            text.starts_with("default: beta would take over after 0.") && text.contains("nginx.service first"),
            "{text}"
        );
        assert_eq!(
            forecast(&asked, CandidateCondition::Unready),
            "default: alpha would remain primary: no other candidate is ready"
        );
    }

    #[test]
    fn data_loss_depends_on_the_in_sync_replicas() {
        let file = include_str!("../../../../kdl-examples/volume.kdl");
        let stalled = |node: &str| WhatIf::Stalled { node: node.into() };
        let both = &["alpha", "beta"][..];
        for (copies, event, words) in [
            (both, lost(&["alpha"]), "no acknowledged write would be lost"),
            (both, lost(both), "without these disks, all data would be lost"),
            (both, stalled("alpha"), "beta would take over after 5."),
            (both, stalled("beta"), "without the replica on beta; no standby would remain"),
            (both, stalled("witness"), "nothing would change"),
            (&["alpha"], lost(&["alpha"]), "without that disk, writes not yet replicated to beta would be lost"),
            (&["alpha"], stalled("alpha"), "alpha would wait for its disk"),
        ] {
            let text = forecast_with(
                file,
                copies,
                &event,
                if copies == both { CandidateCondition::Ready } else { CandidateCondition::Unready },
            );
            assert!(text.contains(words), "{event:?}: {text}");
        }
    }

    #[test]
    fn fencing_does_not_promote_an_ineligible_node() {
        let forecast =
            |beta| forecast_with(include_str!("../../../../kdl-examples/two-nodes.kdl"), &[], &lost(&["alpha"]), beta);
        assert!(forecast(CandidateCondition::Ready).contains("beta would take over once alpha is fenced"));
        assert!(forecast(CandidateCondition::Unready).contains("no node would take over"));
    }
}
