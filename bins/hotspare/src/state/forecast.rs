//! `hotspare what-if`: the rules that the daemons decide by, asked in virtual time with the nodes as they are now.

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
    /// The machines that nobody hears then.
    pub fn gone(&self) -> &[String] {
        match self {
            WhatIf::Lost { nodes } | WhatIf::CutOff { nodes } => nodes,
            _ => &[],
        }
    }

    /// Whether the node that leads this group lets it go by itself. The last copy that counts waits for its disk instead.
    fn lets_go(&self, facts: &Facts) -> bool {
        match self {
            WhatIf::Fails { group } | WhatIf::Switchover { group } => *group == facts.group.name,
            WhatIf::Stalled { node } => facts.copies.len() > 1 && facts.leader().is_some_and(|seen| seen.name == *node),
            WhatIf::Lost { .. } | WhatIf::CutOff { .. } => false,
        }
    }
}

/// What `event` would do to the group `of`, with all others.
pub fn of_group(config: &Config, all: &[Facts], of: &Facts, event: &WhatIf) -> String {
    let told = match of.leader() {
        Some(leader) => tell(config, of, leader, event, settled(config, all, event).get(&of.group.id).copied()),
        None => "runs nowhere now (hotspare status)".into(),
    };
    format!("{}: {told}", of.group.name)
}

/// Who would lead what in the end: groups get in each other's way.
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

/// `there`: where the group would be in the end.
fn tell(config: &Config, facts: &Facts, leads: &Seen, event: &WhatIf, there: Option<NodeId>) -> String {
    let (gone, leader, lets_go) = (event.gone(), &leads.name, event.lets_go(facts));
    let asked = lets_go && matches!(event, WhatIf::Switchover { .. });
    let full = facts.seen.iter().any(|seen| seen.state == hotspare_local::FULL && !gone.contains(&seen.name));
    let stays = !gone.contains(leader) && !lets_go;
    match there.map(|id| config.node_name(id)) {
        Some(there) if stays && there != leader => {
            return match &facts.group.follows {
                Some(other) => format!("would follow {other}, and go to {there}"),
                None => format!("would make room for a more important group, and go to {there}"),
            };
        }
        None if stays => return "would make room for a more important group, and run nowhere".into(),
        None if asked && leads.paused => return "paused: who could take over is known only when it is asked".into(),
        None if asked => return format!("{leader} would go on: no other candidate is ready"),
        None if full => return "nobody would lead: what is more important takes all the room".into(),
        _ if stays && gone.is_empty() => return unmoved(facts, leader, event),
        _ => {}
    }
    if config.fence_votes() && gone.iter().any(|node| config.voters.contains(node)) {
        return after_proof(facts, config.voters.iter().find(|voter| !gone.contains(voter)), leader, gone);
    }
    let told = if asked { Input::Request(Request { id: 1, to: there, ask: true }) } else { Input::GiveUp };
    let outcome = play(config, facts, leader, (gone, there), lets_go.then_some(told));
    let stops = stops(facts.group, leader, event, &outcome);
    match outcome.leader.map(|id| config.node_name(id)) {
        Some(next) if next == leader => format!("{leader} would go on{}", spare(facts, gone, leader)),
        Some(next) => {
            let (waits, out) = match event {
                WhatIf::Stalled { node } => (DISK_PATIENCE.as_secs() * 1000, std::slice::from_ref(node)),
                _ => (0, gone),
            };
            let (after, starts) = (span(waits + outcome.after_ms), starts(facts.group));
            format!("{next} would lead after {after}, {starts}{stops}{}{}", data(facts, gone), spare(facts, out, next))
        }
        None => format!("nobody would lead: {}{stops}{}", why_nobody(config, gone, leads.paused), data(facts, gone)),
    }
}

fn why_nobody(config: &Config, gone: &[String], paused: bool) -> String {
    let (left, all) = (config.voters.iter().filter(|voter| !gone.contains(voter)).count(), config.voters.len());
    if left < hotspare_core::majority(all) {
        return format!("{left} of {all} voters are no majority");
    }
    if paused { "moves are paused" } else { "no other candidate is ready" }.into()
}

/// All machines are heard, and the group stays where it is.
fn unmoved(facts: &Facts, leader: &str, event: &WhatIf) -> String {
    match event {
        WhatIf::Stalled { node } if node == leader && !facts.group.volumes.is_empty() => {
            format!("{leader} would wait for its disk, and the service with it: no other copy has everything")
        }
        WhatIf::Stalled { node } if facts.copies.contains(node) => {
            let spare = spare(facts, std::slice::from_ref(node), leader);
            format!("{leader} would go on; writes would wait some seconds, then do without the copy on {node}{spare}")
        }
        _ => "nothing would change".into(),
    }
}

/// Of two voters `other` is left, and how long it takes is up to a fence device.
fn after_proof(facts: &Facts, other: Option<&String>, leader: &String, gone: &[String]) -> String {
    let data = data(facts, gone);
    let ready =
        |name: &str| facts.seen.iter().any(|seen| seen.name == name && seen.condition == Some(Condition::Ready));
    match other {
        Some(_) if !gone.contains(leader) => {
            format!("{leader} would go on once {} is proven to be off", gone.join(" and "))
        }
        Some(other) if ready(other) => format!(
            "{other} would lead once {leader} is proven to be off, by its fence device or by you (hotspare-fence confirm), {}{data}",
            starts(facts.group)
        ),
        _ => format!("nobody would lead: no other candidate is ready{data}"),
    }
}

/// All of the role, in the order in which it starts.
fn parts(group: &Group) -> impl DoubleEndedIterator<Item = String> {
    let volumes = group.volumes.iter().map(|volume| format!("the volume {}", volume.name));
    volumes.chain(group.units.iter().cloned()).chain(group.addresses.iter().map(|address| address.net.to_string()))
}

/// What the next node would do.
fn starts(group: &Group) -> String {
    let starts = format!("and start {}", parts(group).collect::<Vec<_>>().join(", "));
    if group.standby_units.is_empty() { starts } else { format!("stop {}, {starts}", group.standby_units.join(", ")) }
}

/// What the node that leads would do, if it has its power.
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

/// What would become of it without the copies on `gone`.
fn data(facts: &Facts, gone: &[String]) -> String {
    let copies = &facts.copies;
    if facts.group.volumes.is_empty() || copies.is_empty() {
        return String::new();
    }
    if copies.iter().any(|node| !gone.contains(node)) {
        return "; nothing that was acknowledged would be lost".into();
    }
    let left: Vec<_> = facts.group.candidates.iter().filter(|node| !gone.contains(node)).cloned().collect();
    let lost = if left.is_empty() { "all data".into() } else { format!("what has not reached {}", left.join(" or ")) };
    let (has, disk) = if copies.len() == 1 { ("has", "that disk") } else { ("have", "these disks") };
    format!("; only {} {has} all that was acknowledged: with {disk}, {lost} would be lost", copies.join(" and "))
}

/// Whether there would be anybody left to take over from `leads`.
fn spare(facts: &Facts, gone: &[String], leads: &str) -> &'static str {
    let able = |condition| matches!(condition, Some(Condition::Ready | Condition::Leads));
    let left = facts.seen.iter().any(|seen| able(seen.condition) && seen.name != leads && !gone.contains(&seen.name));
    if left { "" } else { "; nothing could take over from there" }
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
    fn the_rules_say_who_would_lead() {
        let text = told(&lost(&["alpha"]), Condition::Ready);
        assert!(
            text.starts_with("default: beta would lead after 1.")
                && text.ends_with("nothing could take over from there"),
            "{text}"
        );
        assert_eq!(told(&lost(&["witness"]), Condition::Ready), "default: alpha would go on");
        assert_eq!(
            told(&lost(&["beta"]), Condition::Ready),
            "default: alpha would go on; nothing could take over from there"
        );
        assert_eq!(
            told(&lost(&["alpha"]), Condition::Unready),
            "default: nobody would lead: no other candidate is ready"
        );
        let text = told(&lost(&["beta", "witness"]), Condition::Ready);
        assert!(text.starts_with("default: nobody would lead: 1 of 3 voters are no majority"), "{text}");
        let text = told(&WhatIf::Fails { group: "default".into() }, Condition::Ready);
        assert!(text.starts_with("default: beta would lead after 0."), "{text}");
        let text = told(&WhatIf::CutOff { nodes: vec!["alpha".into()] }, Condition::Ready);
        assert!(text.contains("alpha would have stopped after 1."), "{text}");
    }

    #[test]
    fn a_planned_move_says_what_stops_and_is_refused_without_a_successor() {
        let asked = WhatIf::Switchover { group: "default".into() };
        let text = told(&asked, Condition::Ready);
        assert!(
            text.starts_with("default: beta would lead after 0.") && text.contains("nginx.service first"),
            "{text}"
        );
        assert_eq!(told(&asked, Condition::Unready), "default: alpha would go on: no other candidate is ready");
    }

    #[test]
    fn what_would_become_of_the_data_goes_by_the_copies_that_count() {
        let file = include_str!("../../../../kdl-examples/volume.kdl");
        let stalled = |node: &str| WhatIf::Stalled { node: node.into() };
        let both = &["alpha", "beta"][..];
        for (copies, event, words) in [
            (both, lost(&["alpha"]), "nothing that was acknowledged would be lost"),
            (both, lost(both), "with these disks, all data would be lost"),
            (both, stalled("alpha"), "beta would lead after 5."),
            (both, stalled("beta"), "do without the copy on beta; nothing could take over"),
            (both, stalled("witness"), "nothing would change"),
            (&["alpha"], lost(&["alpha"]), "with that disk, what has not reached beta would be lost"),
            (&["alpha"], stalled("alpha"), "alpha would wait for its disk"),
        ] {
            let text =
                told_by(file, copies, &event, if copies == both { Condition::Ready } else { Condition::Unready });
            assert!(text.contains(words), "{event:?}: {text}");
        }
    }

    #[test]
    fn a_proof_makes_nobody_lead_who_is_not_ready() {
        let told = |beta| told_by(include_str!("../../../../kdl-examples/two-nodes.kdl"), &[], &lost(&["alpha"]), beta);
        assert!(told(Condition::Ready).contains("beta would lead once alpha is proven to be off"));
        assert!(told(Condition::Unready).contains("nobody would lead"));
    }
}
