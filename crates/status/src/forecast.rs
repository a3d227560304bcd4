//! Describes the forecast for an event in words.

use crate::assessment::takeover;
use crate::group::{self, CandidateState, GroupState};
use crate::select;
use hotspare_config::{Config, Group};
use hotspare_core::NodeId;
use hotspare_core::eligibility::{self, Cause};
use hotspare_core::takeover::{Loss, Obstacle, Outlook, Readiness};
use hotspare_ui::args::WhatIf;
use hotspare_ui::format::span;
use hotspare_wire::CandidateCondition;
use std::time::Duration;

/// Describes the effect of `event` on one group, taking the placement of all groups into account.
pub fn predict(config: &Config, all: &[GroupState], of: &GroupState, event: &WhatIf) -> String {
    let text = match of.primary() {
        _ if of.cut_off.is_some() => {
            "is in an unknown state, because this node has no quorum (see `hotspare status`)".into()
        }
        Some(primary) => {
            let outlook = &outlook(config, all, of, event);
            let caveats = caveats(config, of, event, outlook)
                .into_iter()
                .map(|text| format!("; but {text}"));
            describe(config, of, primary, event, outlook) + &caveats.collect::<String>()
        }
        None if of.is_stopped() => "is stopped".into(),
        None => "is not running (see `hotspare status`)".into(),
    };
    format!("{}: {text}", of.group.name)
}

/// Returns what `event` would do to a group that runs.
pub fn outlook(config: &Config, all: &[GroupState], of: &GroupState, event: &WhatIf) -> Outlook {
    let loss = Loss {
        nodes: event
            .lost_nodes()
            .iter()
            .map(|name| NodeId::from_name(name))
            .collect(),
        released: all
            .iter()
            .filter(|state| releases_lease(event, state))
            .map(|state| state.group.id)
            .collect(),
        is_switchover: matches!(event, WhatIf::Switchover { .. }),
    };
    group::facts(config, all).forecast(&loss)[&of.group.id].clone()
}

/// Lists what would delay the final primary, keep it from serving, block its writes or make it wait for an operator.
fn caveats(config: &Config, state: &GroupState, event: &WhatIf, outlook: &Outlook) -> Vec<String> {
    let Some(node) = outlook
        .primary
        .and_then(|id| state.candidate(config.node_name(id)))
    else {
        return Vec::new();
    };
    let is_lost = |name: &String| {
        event.lost_nodes().contains(name)
            || matches!(event, WhatIf::Stalled { node } if node == name)
    };
    let others = || state.copies.iter().filter(|name| **name != node.name);

    let mut caveats = Vec::new();
    if let Some(obstacle) = outlook.obstacles.get(&NodeId::from_name(&node.name)) {
        let reasons = takeover::explain(config, state, node, obstacle, outlook.writers)
            .reasons
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join("; ");
        caveats.extend(match obstacle {
            Obstacle::NoRoom => Some(format!(
                "it can be delayed or fail, because {} may have to make room",
                node.name
            )),
            Obstacle::Fencing | Obstacle::SlowVoters(_) => Some(reasons),
            Obstacle::Voters(_) | Obstacle::TooFewVoters => others().any(is_lost).then(|| {
                format!(
                    "writes would block, because the voters cannot record the lost \
                     replica: {reasons}"
                )
            }),
            // Faults are listed below, also behind another obstacle.
            Obstacle::Promise | Obstacle::Faulty => None,
        });
    }

    // Restrictions are part of the outcome.
    let mut faults = node.faults();
    faults.retain(|reason| !reason.restricts());
    let replaced = state.primary().filter(|primary| primary.name != node.name);
    if replaced.is_some() && !faults.is_empty() {
        caveats.push(format!(
            "{} reports a problem: {}",
            node.name,
            eligibility::describe(&faults)
        ));
    }

    let is_strict = state
        .group
        .replica
        .as_ref()
        .is_some_and(|replica| replica.strict);
    if is_strict && !state.copies.is_empty() && others().all(is_lost) {
        caveats.push("writes would wait in strict mode until a standby is in sync".into());
    }

    // The primary reports the voters that have another outage budget.
    for reason in replaced.into_iter().flat_map(CandidateState::faults) {
        if reason.cause == Cause::ConfigDiffers {
            caveats.push(reason.text);
        }
    }
    caveats
}

/// Describes the outcome for a running group.
fn describe(
    config: &Config,
    facts: &GroupState,
    current: &CandidateState,
    event: &WhatIf,
    outlook: &Outlook,
) -> String {
    let lost_nodes = event.lost_nodes();
    let primary = &current.name;
    let asked = matches!(event, WhatIf::Switchover { group, .. } if *group == facts.group.name);
    let restrictions = describe_restrictions(config, facts, lost_nodes, outlook);
    let fences = config.fence_votes() && lost_nodes.iter().any(|node| config.voters.contains(node));
    let data = describe_data_loss(facts, lost_nodes);
    let starts = describe_start(facts.group);
    let stops = describe_stop(facts.group, primary, event);
    let is_lost = lost_nodes.contains(primary);
    let is_isolated = is_lost && matches!(event, WhatIf::CutOff { .. });
    let takeover = format!("`hotspare force --takeover-from {primary}`");

    match outlook.primary.map(|id| config.node_name(id)) {
        Some(next) if is_isolated && config.is_address_pair() => format!(
            "{primary} would keep the addresses, and {next} would take them too unless they still answer"
        ),
        _ if is_isolated && (config.is_manual_pair() || current.has(Cause::Pinned)) => {
            format!("{primary} would keep running on its own, and no other node would take over")
        }
        _ if is_lost && facts.has_promise() => {
            format!(
                "no node would take over without {takeover}, because {primary} is pinned{stops}{data}"
            )
        }
        Some(next) if is_lost && config.is_manual_pair() && !config.is_address_pair() => format!(
            "manual failover: {next} would take over only after {takeover}, {starts}{data}{restrictions}"
        ),
        Some(next) if next == primary && lost_nodes.is_empty() => {
            describe_unchanged(facts, primary, event)
        }
        Some(next) if next == primary && fences => {
            format!(
                "{primary} would remain primary once {} is fenced",
                lost_nodes.join(" and ")
            )
        }
        Some(next) if next == primary => {
            format!(
                "{primary} would remain primary{}",
                standby_warning(facts, lost_nodes, primary)
            )
        }
        Some(next) if outlook.keeps_lease => match &facts.group.follows {
            Some(other) => format!("would follow {other} to {next}"),
            None => format!("would be displaced by a higher-priority group and move to {next}"),
        },
        Some(next) if fences => format!(
            "{next} would take over once {primary} is fenced, by its fence device or manually (hotspare-fence confirm), {starts}{data}{restrictions}"
        ),
        Some(next) => {
            let (wait, out) = match event {
                WhatIf::Stalled { node } => {
                    (facts.group.disk_timeout(), std::slice::from_ref(node))
                }
                WhatIf::Fails { .. } | WhatIf::Switchover { .. } => (Duration::ZERO, lost_nodes),
                WhatIf::Lost { .. } | WhatIf::CutOff { .. } => {
                    (facts.group.timetable.lease, lost_nodes)
                }
            };
            format!(
                "{next} would take over after {}, {starts}{stops}{data}{}{restrictions}",
                span(wait.as_millis() as u64),
                standby_warning(facts, out, next)
            )
        }
        None if outlook.keeps_lease => {
            "would be displaced by a higher-priority group and stop".into()
        }
        None if matches!(event, WhatIf::Stalled { node } if node == primary)
            && !facts.group.volumes.is_empty() =>
        {
            describe_unchanged(facts, primary, event) + &restrictions
        }
        None if matches!(event, WhatIf::Fails { .. })
            && facts.group.replica.is_none()
            && (!current.paused || current.has(Cause::Pinned)) =>
        {
            format!(
                "{primary} would restart the service, because no other node can take over{restrictions}"
            )
        }
        None if asked && current.paused => {
            "failover is paused, so eligibility is only checked during the switchover".into()
        }
        None if asked => {
            format!("{primary} would remain primary: no other candidate is ready{restrictions}")
        }
        None if outlook
            .obstacles
            .values()
            .any(|obstacle| *obstacle == Obstacle::NoRoom) =>
        {
            "no node would take over: higher-priority groups use all capacity".into()
        }
        None => {
            let reason = no_takeover_reason(config, facts, lost_nodes, current.paused);
            format!("no node would take over: {reason}{restrictions}{stops}{data}")
        }
    }
}

/// Lists why the remaining standbys are not eligible. Capacity and a pause are explained separately.
fn describe_restrictions(
    config: &Config,
    facts: &GroupState,
    lost_nodes: &[String],
    outlook: &Outlook,
) -> String {
    let explain = |node: &CandidateState| {
        let reasons = node
            .reasons
            .iter()
            .flatten()
            .filter(|reason| reason.restricts());
        let own = eligibility::describe(
            reasons.filter(|reason| !matches!(reason.cause, Cause::Full | Cause::Paused)),
        );
        let (effect, text) = match (
            node.readiness(),
            outlook.obstacles.get(&NodeId::from_name(&node.name)),
        ) {
            (Readiness::Ineligible, _) => ("not eligible", own),
            (_, Some(obstacle @ Obstacle::Voters(_))) => (
                "not eligible",
                takeover::explain(config, facts, node, obstacle, outlook.writers)
                    .reasons
                    .iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join("; "),
            ),
            _ => ("only a last resort", own),
        };
        (!text.is_empty()).then(|| format!("; {} is {effect}: {text}", node.name))
    };

    let standbys = facts
        .with(CandidateCondition::Ready)
        .chain(facts.with(CandidateCondition::Unready));
    standbys
        .filter(|node| !lost_nodes.contains(&node.name))
        .filter_map(explain)
        .collect()
}

fn no_takeover_reason(
    config: &Config,
    facts: &GroupState,
    lost_nodes: &[String],
    paused: bool,
) -> String {
    let left = config
        .voters
        .iter()
        .filter(|voter| !lost_nodes.contains(voter) && !facts.lacks_vote(voter))
        .count();
    let all = config.voters.len();
    if left < hotspare_core::majority(all) && !(config.is_pair() && left == 1) {
        return format!("no quorum with {left} of {all} voters");
    }
    if paused {
        "automatic failover is paused"
    } else {
        "no other candidate is ready"
    }
    .into()
}

/// Describes an event after which all nodes are reachable and the primary is unchanged.
fn describe_unchanged(facts: &GroupState, primary: &str, event: &WhatIf) -> String {
    match event {
        WhatIf::Stalled { node } if node == primary && !facts.group.volumes.is_empty() => {
            format!(
                "{primary} would wait for its disk, blocking the service: no other node could take over"
            )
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

/// Returns the group's resources in start order.
fn resources(group: &Group) -> impl DoubleEndedIterator<Item = String> {
    let volumes = group
        .volumes
        .iter()
        .map(|volume| format!("the volume {}", volume.name));
    volumes.chain(group.units.iter().cloned()).chain(
        group
            .addresses
            .iter()
            .map(|address| address.net.to_string()),
    )
}

/// Describes what the new primary would start and stop.
fn describe_start(group: &Group) -> String {
    let starts = format!(
        "and start {}",
        resources(group).collect::<Vec<_>>().join(", ")
    );
    if group.standby_units.is_empty() {
        starts
    } else {
        format!("stop {}, {starts}", group.standby_units.join(", "))
    }
}

/// Describes what the old primary would stop, unless it has lost power.
fn describe_stop(group: &Group, primary: &String, event: &WhatIf) -> String {
    let resources = resources(group).rev().collect::<Vec<_>>().join(", ");
    match event {
        WhatIf::Lost { nodes } if nodes.contains(primary) => String::new(),
        WhatIf::Lost { .. } | WhatIf::CutOff { .. } => {
            format!(
                "; {primary} would stop {resources} within {}",
                span(group.timetable.kill().as_millis() as u64)
            )
        }
        _ => format!("; {primary} would stop {resources} first, which adds to the time"),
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

    let left = select(&facts.group.candidates, |node| !lost_nodes.contains(node));
    let lost = if left.is_empty() {
        "all data".into()
    } else {
        format!("writes not yet replicated to {}", left.join(" or "))
    };
    let (has, disk) = if copies.len() == 1 {
        ("has", "that disk")
    } else {
        ("have", "these disks")
    };
    format!(
        "; only {} {has} all acknowledged writes: without {disk}, {lost} would be lost",
        copies.join(" and ")
    )
}

/// Returns a warning if no eligible standby would remain.
fn standby_warning(facts: &GroupState, lost_nodes: &[String], primary_name: &str) -> &'static str {
    let left = facts.candidates.iter().any(|candidate| {
        matches!(
            candidate.condition,
            Some(CandidateCondition::Ready | CandidateCondition::Primary)
        ) && candidate.name != primary_name
            && !lost_nodes.contains(&candidate.name)
    });
    if left {
        ""
    } else {
        "; no standby would remain"
    }
}

/// Returns whether the primary releases the lease voluntarily. The last in-sync replica waits for its disk instead.
fn releases_lease(event: &WhatIf, facts: &GroupState) -> bool {
    match event {
        WhatIf::Fails { group, .. } | WhatIf::Switchover { group, .. } => {
            *group == facts.group.name
        }
        WhatIf::Stalled { node } => {
            facts.copies.len() > 1
                && facts
                    .primary()
                    .is_some_and(|candidate| candidate.name == *node)
        }
        WhatIf::Lost { .. } | WhatIf::CutOff { .. } => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forecast(event: &WhatIf, beta: CandidateCondition) -> String {
        forecast_with(
            include_str!("../../../kdl-examples/three-node.kdl"),
            &[],
            event,
            beta,
        )
    }

    fn forecast_with(
        file: &str,
        copies: &[&str],
        event: &WhatIf,
        beta: CandidateCondition,
    ) -> String {
        let config = Config::parse("cluster.kdl", file).unwrap();
        let copies = copies.iter().map(|name| (*name).to_owned()).collect();
        let candidate = |name: &str, condition| CandidateState {
            name: name.into(),
            condition: Some(condition),
            voters: Some(config.voters.clone()),
            ..CandidateState::default()
        };
        let candidate = vec![
            candidate("alpha", CandidateCondition::Primary),
            candidate("beta", beta),
        ];
        let facts = GroupState {
            absent_voters: Default::default(),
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
        WhatIf::Lost {
            nodes: nodes.iter().map(|name| (*name).to_owned()).collect(),
        }
    }

    #[test]
    fn predicts_the_next_primary() {
        let text = forecast(&lost(&["alpha"]), CandidateCondition::Ready);
        assert!(
            text.starts_with("default: beta would take over after 1.")
                && text.ends_with("no standby would remain"),
            "{text}"
        );
        assert_eq!(
            forecast(&lost(&["witness"]), CandidateCondition::Ready),
            "default: alpha would remain primary"
        );
        assert_eq!(
            forecast(&lost(&["beta"]), CandidateCondition::Ready),
            "default: alpha would remain primary; no standby would remain"
        );
        assert_eq!(
            forecast(&lost(&["alpha"]), CandidateCondition::Unready),
            "default: no node would take over: no other candidate is ready"
        );
        let text = forecast(&lost(&["beta", "witness"]), CandidateCondition::Ready);
        assert!(
            text.starts_with("default: no node would take over: no quorum with 1 of 3 voters"),
            "{text}"
        );
        let text = forecast(
            &WhatIf::Fails {
                named: Default::default(),
                group: "default".into(),
            },
            CandidateCondition::Ready,
        );
        assert!(
            text.starts_with("default: beta would take over after 0."),
            "{text}"
        );
        let text = forecast(
            &WhatIf::CutOff {
                nodes: vec!["alpha".into()],
            },
            CandidateCondition::Ready,
        );
        assert!(
            text.contains("alpha would stop ") && text.contains(" within 1."),
            "{text}"
        );
    }

    #[test]
    fn a_switchover_lists_what_stops_and_needs_a_successor() {
        let asked = WhatIf::Switchover {
            named: Default::default(),
            group: "default".into(),
        };
        let text = forecast(&asked, CandidateCondition::Ready);
        assert!(
            text.starts_with("default: beta would take over after 0.")
                && text.contains("nginx.service first"),
            "{text}"
        );
        assert_eq!(
            forecast(&asked, CandidateCondition::Unready),
            "default: alpha would remain primary: no other candidate is ready"
        );
    }

    #[test]
    fn a_stalled_primary_without_a_ready_standby_waits() {
        let file = include_str!("../../../kdl-examples/volume.kdl");
        let event = WhatIf::Stalled {
            node: "alpha".into(),
        };
        let text = forecast_with(
            file,
            &["alpha", "beta"],
            &event,
            CandidateCondition::Unready,
        );
        assert!(text.contains("alpha would wait for its disk"), "{text}");
    }

    #[test]
    fn data_loss_depends_on_the_in_sync_replicas() {
        let file = include_str!("../../../kdl-examples/volume.kdl");
        let stalled = |node: &str| WhatIf::Stalled { node: node.into() };
        let both = &["alpha", "beta"][..];
        for (copies, event, words) in [
            (
                both,
                lost(&["alpha"]),
                "no acknowledged write would be lost",
            ),
            (
                both,
                lost(both),
                "without these disks, all data would be lost",
            ),
            (both, stalled("alpha"), "beta would take over after 5."),
            (
                both,
                stalled("beta"),
                "without the replica on beta; no standby would remain",
            ),
            (both, stalled("witness"), "nothing would change"),
            (
                &["alpha"],
                lost(&["alpha"]),
                "without that disk, writes not yet replicated to beta would be lost",
            ),
            (
                &["alpha"],
                stalled("alpha"),
                "alpha would wait for its disk",
            ),
        ] {
            let text = forecast_with(
                file,
                copies,
                &event,
                if copies == both {
                    CandidateCondition::Ready
                } else {
                    CandidateCondition::Unready
                },
            );
            assert!(text.contains(words), "{event:?}: {text}");
        }
    }

    #[test]
    fn a_manual_pair_needs_its_standby_only_for_a_takeover() {
        let file = include_str!("../../../kdl-examples/manual-pair.kdl");
        let forecast = |event: WhatIf| forecast_with(file, &[], &event, CandidateCondition::Ready);
        assert_eq!(
            forecast(lost(&["beta"])),
            "default: alpha would remain primary; no standby would remain"
        );
        assert!(
            forecast(lost(&["alpha"]))
                .contains("only after `hotspare force --takeover-from alpha`")
        );
        assert!(
            forecast(WhatIf::CutOff {
                nodes: vec!["alpha".into()]
            })
            .contains("alpha would keep running")
        );
    }

    #[test]
    fn fencing_does_not_promote_an_ineligible_node() {
        let forecast = |beta| {
            forecast_with(
                include_str!("../../../kdl-examples/two-nodes.kdl"),
                &[],
                &lost(&["alpha"]),
                beta,
            )
        };
        assert!(
            forecast(CandidateCondition::Ready)
                .contains("beta would take over once alpha is fenced")
        );
        assert!(forecast(CandidateCondition::Unready).contains("no node would take over"));
    }
}
