//! Predicts the effect of a failure by running the daemons' own rules in virtual time, from the current state.

mod simulation;

use crate::args::WhatIf;
use crate::state::assessment::{Facts, Seen, span};
use hotspare_config::{Config, Group};
use hotspare_core::lease::{Input, Request};
use hotspare_core::placement::{self, Plan};
use hotspare_core::{GroupId, NodeId};
use hotspare_replicate::DISK_PATIENCE;
use hotspare_wire::Condition;
use simulation::{Outcome, play};
use std::collections::BTreeMap;

impl WhatIf {
    /// Returns the nodes that become unreachable.
    pub fn gone(&self) -> &[String] {
        match self {
            WhatIf::Lost { nodes } | WhatIf::CutOff { nodes } => nodes,
            _ => &[],
        }
    }

    /// Returns whether the primary releases the lease voluntarily. The last in-sync replica waits for its disk instead.
    fn lets_go(&self, facts: &Facts) -> bool {
        match self {
            WhatIf::Fails { group } | WhatIf::Switchover { group } => *group == facts.group.name,
            WhatIf::Stalled { node } => facts.copies.len() > 1 && facts.leader().is_some_and(|seen| seen.name == *node),
            WhatIf::Lost { .. } | WhatIf::CutOff { .. } => false,
        }
    }
}

/// Describes the effect of `event` on one group, taking the placement of all groups into account.
pub fn of_group(config: &Config, all: &[Facts], of: &Facts, event: &WhatIf) -> String {
    let told = match of.leader() {
        Some(leader) => tell(config, of, leader, event, settled(config, all, event).get(&of.group.id).copied()),
        None => "is not running (see `hotspare status`)".into(),
    };
    format!("{}: {told}", of.group.name)
}

/// Returns the final primary of each group. Groups compete for capacity and may follow each other.
fn settled(config: &Config, facts: &[Facts], event: &WhatIf) -> BTreeMap<GroupId, NodeId> {
    let seen = facts.iter().map(|facts| {
        let (group, leader) = (facts.group, facts.leader().map(|seen| seen.name.as_str()));
        let gone =
            |name: &str| event.gone().iter().any(|node| node == name) || event.lets_go(facts) && leader == Some(name);
        let able = |seen: &&Seen| seen.condition == Some(Condition::Ready) || seen.state == hotspare_local::FULL;
        let ready = facts.seen.iter().filter(|seen| able(seen) && !gone(&seen.name)).map(|seen| NodeId::of(&seen.name));
        let leader = leader.filter(|name| !gone(name)).map(NodeId::of);
        (group.id, group.wish(), placement::Seen { leader, ready: ready.collect(), up: leader.is_some() })
    });
    Plan::new(&seen.collect::<Vec<_>>(), &config.rooms()).settled()
}

/// Describes the outcome for a running group whose final primary is `destination`.
fn tell(config: &Config, facts: &Facts, leads: &Seen, event: &WhatIf, there: Option<NodeId>) -> String {
    let (gone, leader, lets_go) = (event.gone(), &leads.name, event.lets_go(facts));
    let asked = lets_go && matches!(event, WhatIf::Switchover { .. });
    let full = facts.seen.iter().any(|seen| seen.state == hotspare_local::FULL && !gone.contains(&seen.name));
    let stays = !gone.contains(leader) && !lets_go;
    match there.map(|id| config.node_name(id)) {
        Some(there) if stays && there != leader => {
            return match &facts.group.follows {
                Some(other) => format!("would follow {other} to {there}"),
                None => format!("would be displaced by a higher-priority group and move to {there}"),
            };
        }
        None if stays => return "would be displaced by a higher-priority group and stop".into(),
        None if asked && leads.paused => {
            return "failover is paused, so eligibility is only checked during the switchover".into();
        }
        None if asked => return format!("{leader} would remain primary: no other candidate is ready"),
        None if full => return "no node would take over: higher-priority groups use all capacity".into(),
        _ if stays && gone.is_empty() => return unmoved(facts, leader, event),
        _ => {}
    }
    if config.fence_votes() && gone.iter().any(|node| config.voters.contains(node)) {
        return after_proof(facts, config.voters.iter().find(|voter| !gone.contains(voter)), leader, gone);
    }
    let told = if asked { Input::Request(Request { id: 1, to: there, ask: true }) } else { Input::GiveUp };
    let outcome = play(config, facts, leader, gone, there, lets_go.then_some(told));
    let stops = stops(facts.group, leader, event, &outcome);
    match outcome.leader.map(|id| config.node_name(id)) {
        Some(next) if next == leader => format!("{leader} would remain primary{}", spare(facts, gone, leader)),
        Some(next) => {
            let (waits, out) = match event {
                WhatIf::Stalled { node } => (DISK_PATIENCE.as_secs() * 1000, std::slice::from_ref(node)),
                _ => (0, gone),
            };
            let (after, starts) = (span(waits + outcome.after_ms), starts(facts.group));
            format!(
                "{next} would take over after {after}, {starts}{stops}{}{}",
                data(facts, gone),
                spare(facts, out, next)
            )
        }
        None => {
            format!("no node would take over: {}{stops}{}", why_nobody(config, gone, leads.paused), data(facts, gone))
        }
    }
}

fn why_nobody(config: &Config, gone: &[String], paused: bool) -> String {
    let (left, all) = (config.voters.iter().filter(|voter| !gone.contains(voter)).count(), config.voters.len());
    if left < hotspare_core::majority(all) {
        return format!("no quorum with {left} of {all} voters");
    }
    if paused { "automatic failover is paused" } else { "no other candidate is ready" }.into()
}

/// Describes an event after which all nodes are reachable and the primary is unchanged.
fn unmoved(facts: &Facts, leader: &str, event: &WhatIf) -> String {
    match event {
        WhatIf::Stalled { node } if node == leader && !facts.group.volumes.is_empty() => {
            format!("{leader} would wait for its disk, blocking the service: no other replica is in sync")
        }
        WhatIf::Stalled { node } if facts.copies.contains(node) => {
            let spare = spare(facts, std::slice::from_ref(node), leader);
            format!(
                "{leader} would remain primary; writes would stall for a few seconds, then continue without the replica on {node}{spare}"
            )
        }
        _ => "nothing would change".into(),
    }
}

/// Describes the loss of one of two voters, where the survivor `other` has to wait for fencing.
fn after_proof(facts: &Facts, other: Option<&String>, leader: &String, gone: &[String]) -> String {
    let data = data(facts, gone);
    let ready =
        |name: &str| facts.seen.iter().any(|seen| seen.name == name && seen.condition == Some(Condition::Ready));
    match other {
        Some(_) if !gone.contains(leader) => {
            format!("{leader} would remain primary once {} is fenced", gone.join(" and "))
        }
        Some(other) if ready(other) => format!(
            "{other} would take over once {leader} is fenced, by its fence device or manually (hotspare-fence confirm), {}{data}",
            starts(facts.group)
        ),
        _ => format!("no node would take over: no other candidate is ready{data}"),
    }
}

/// Returns the group's resources in start order.
fn parts(group: &Group) -> impl DoubleEndedIterator<Item = String> {
    let volumes = group.volumes.iter().map(|volume| format!("the volume {}", volume.name));
    volumes.chain(group.units.iter().cloned()).chain(group.addresses.iter().map(|address| address.net.to_string()))
}

/// Describes what the new primary would start and stop.
fn starts(group: &Group) -> String {
    let starts = format!("and start {}", parts(group).collect::<Vec<_>>().join(", "));
    if group.standby_units.is_empty() { starts } else { format!("stop {}, {starts}", group.standby_units.join(", ")) }
}

/// Describes what the old primary would stop, unless it has lost power.
fn stops(group: &Group, leader: &String, event: &WhatIf, outcome: &Outcome) -> String {
    let parts = parts(group).rev().collect::<Vec<_>>().join(", ");
    match (event, outcome.stops_ms) {
        (WhatIf::Lost { nodes }, _) if nodes.contains(leader) => String::new(),
        (_, None) => String::new(),
        (_, Some(_)) if event.gone().is_empty() => {
            format!("; {leader} would stop {parts} first, which adds to the time")
        }
        (_, Some(ms)) => format!("; {leader} would have stopped after {}: {parts}", span(ms)),
    }
}

/// Describes the data loss, if any, from losing the replicas on `gone`.
fn data(facts: &Facts, gone: &[String]) -> String {
    let copies = &facts.copies;
    if facts.group.volumes.is_empty() || copies.is_empty() {
        return String::new();
    }
    if copies.iter().any(|node| !gone.contains(node)) {
        return "; no acknowledged write would be lost".into();
    }
    let left: Vec<_> = facts.group.candidates.iter().filter(|node| !gone.contains(node)).cloned().collect();
    let lost =
        if left.is_empty() { "all data".into() } else { format!("writes not yet replicated to {}", left.join(" or ")) };
    let (has, disk) = if copies.len() == 1 { ("has", "that disk") } else { ("have", "these disks") };
    format!("; only {} {has} all acknowledged writes: without {disk}, {lost} would be lost", copies.join(" and "))
}

/// Returns a warning if no eligible standby would remain.
fn spare(facts: &Facts, gone: &[String], leads: &str) -> &'static str {
    let able = |condition| matches!(condition, Some(Condition::Ready | Condition::Leads));
    let left = facts.seen.iter().any(|seen| able(seen.condition) && seen.name != leads && !gone.contains(&seen.name));
    if left { "" } else { "; no standby would remain" }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(event: &WhatIf, beta: Condition) -> String {
        told_by(include_str!("../../../../kdl-examples/three-node.kdl"), &[], event, beta)
    }

    fn told_by(file: &str, copies: &[&str], event: &WhatIf, beta: Condition) -> String {
        let config = Config::parse("cluster.kdl", file).unwrap();
        let copies = copies.iter().map(|name| (*name).to_owned()).collect();
        let seen = |name: &str, condition| Seen {
            name: name.into(),
            condition: Some(condition),
            voters: Some(config.voters.clone()),
            ..Seen::default()
        };
        let seen = vec![seen("alpha", Condition::Leads), seen("beta", beta)];
        let facts = Facts { group: &config.groups[0], seen, served_ms: None, copies, cut_off: None };
        let facts = [facts];
        of_group(&config, &facts, &facts[0], event)
    }

    fn lost(nodes: &[&str]) -> WhatIf {
        WhatIf::Lost { nodes: nodes.iter().map(|name| (*name).to_owned()).collect() }
    }

    #[test]
    fn predicts_the_next_primary() {
        let text = told(&lost(&["alpha"]), Condition::Ready);
        assert!(
            text.starts_with("default: beta would take over after 1.") && text.ends_with("no standby would remain"),
            "{text}"
        );
        assert_eq!(told(&lost(&["witness"]), Condition::Ready), "default: alpha would remain primary");
        assert_eq!(
            told(&lost(&["beta"]), Condition::Ready),
            "default: alpha would remain primary; no standby would remain"
        );
        assert_eq!(
            told(&lost(&["alpha"]), Condition::Unready),
            "default: no node would take over: no other candidate is ready"
        );
        let text = told(&lost(&["beta", "witness"]), Condition::Ready);
        assert!(text.starts_with("default: no node would take over: no quorum with 1 of 3 voters"), "{text}");
        let text = told(&WhatIf::Fails { group: "default".into() }, Condition::Ready);
        assert!(text.starts_with("default: beta would take over after 0."), "{text}");
        let text = told(&WhatIf::CutOff { nodes: vec!["alpha".into()] }, Condition::Ready);
        assert!(text.contains("alpha would have stopped after 1."), "{text}");
    }

    #[test]
    fn a_switchover_lists_what_stops_and_needs_a_successor() {
        let asked = WhatIf::Switchover { group: "default".into() };
        let text = told(&asked, Condition::Ready);
        assert!(
            text.starts_with("default: beta would take over after 0.") && text.contains("nginx.service first"),
            "{text}"
        );
        assert_eq!(
            told(&asked, Condition::Unready),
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
            let text =
                told_by(file, copies, &event, if copies == both { Condition::Ready } else { Condition::Unready });
            assert!(text.contains(words), "{event:?}: {text}");
        }
    }

    #[test]
    fn fencing_does_not_promote_an_ineligible_node() {
        let told = |beta| told_by(include_str!("../../../../kdl-examples/two-nodes.kdl"), &[], &lost(&["alpha"]), beta);
        assert!(told(Condition::Ready).contains("beta would take over once alpha is fenced"));
        assert!(told(Condition::Unready).contains("no node would take over"));
    }
}
