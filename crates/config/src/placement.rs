//! Validation of placement rules: colocation, anti-affinity, priority and node capacity.

use crate::fields::{Spanned, report};
use crate::limits::GROUPS;
use crate::problem::{Problem, suggest};
use crate::schema::{RawGroup, RawNode};
use crate::{Config, Group};
use hotspare_core::placement::PlacementRules;
use hotspare_core::takeover::{CandidateFacts, ClusterFacts, GroupFacts};
use hotspare_core::{GroupId, NodeId};
use std::collections::{BTreeMap, HashSet};

/// The largest absolute priority. Anything beyond it is assumed to be a typing error.
const PRIORITY_MAX: i128 = 1000;

impl Group {
    /// Returns the group's placement rules.
    #[must_use]
    pub fn placement_rules(&self) -> PlacementRules {
        PlacementRules {
            candidates: self
                .candidates
                .iter()
                .map(|name| NodeId::from_name(name))
                .collect(),
            follows: self.follows.as_ref().map(|name| GroupId::from_name(name)),
            apart: self
                .apart
                .as_ref()
                .map(|names| names.iter().map(|name| GroupId::from_name(name)).collect()),
            priority: self.priority,
        }
    }

    /// Combines the group's settings with its reported state.
    #[must_use]
    pub fn facts(&self, holder: Option<&str>, candidates: Vec<CandidateFacts>) -> GroupFacts {
        let holder = holder.map(NodeId::from_name);
        GroupFacts {
            is_pinned: false,
            has_promise: false,
            id: self.id,
            rules: self.placement_rules(),
            outage_budget: self.outage_budget,
            has_data: self.has_data(),
            holder,
            candidates,
        }
    }
}

impl Config {
    /// Returns the group capacity of each node that has a limit.
    #[must_use]
    pub fn capacities(&self) -> BTreeMap<NodeId, usize> {
        self.nodes
            .iter()
            .filter_map(|node| Some((node.id, node.room?)))
            .collect()
    }

    /// Combines the cluster's settings with the `groups` whose state is known.
    #[must_use]
    pub fn facts(&self, groups: Vec<GroupFacts>) -> ClusterFacts {
        let unknown = self
            .groups
            .iter()
            .filter(|group| !group.is_lock() && groups.iter().all(|it| it.id != group.id));
        ClusterFacts {
            voters: self.voter_ids(),
            fence_pair: self.fence_votes(),
            manual_pair: self.is_manual_pair(),
            rooms: self.capacities(),
            unknown: unknown
                .map(|group| group.placement_rules().candidates)
                .collect(),
            groups,
        }
    }
}

/// Validates `room`, the number of groups for which the node can be primary at once.
pub fn capacity(node: &RawNode, problems: &mut Vec<Problem>) -> Option<usize> {
    let written = node.room.as_ref()?;
    let help = format!("use 1 to {GROUPS} groups, or omit `room` for no limit");
    written.check_range("room", 1..=GROUPS, &help, problems)
}

pub fn apply_rules(raw: &[RawGroup], groups: &mut [Group], problems: &mut Vec<Problem>) {
    // Most configurations have no placement rules.
    if raw
        .iter()
        .all(|group| group.follows.is_none() && group.apart.is_none() && group.priority.is_none())
    {
        return;
    }
    let services = groups
        .iter()
        .filter(|group| !group.is_lock())
        .map(|group| group.name.clone())
        .collect::<Vec<_>>();
    let known: HashSet<&str> = services.iter().map(String::as_str).collect();

    for (n, raw_group) in raw.iter().enumerate() {
        let name = raw_group.name.value.as_str();
        if let Some(written) = &raw_group.priority {
            match i32::try_from(written.value)
                .ok()
                .filter(|_| written.value.abs() <= PRIORITY_MAX)
            {
                Some(priority) => groups[n].priority = priority,
                None => {
                    let help = format!(
                        "use -{PRIORITY_MAX} to {PRIORITY_MAX}; higher values are placed first, and the default is 0"
                    );
                    report(problems, written.span, "`priority` is out of range", help);
                }
            }
        }
        let mut other = |named: &Spanned<String>| {
            let is_known = known.contains(named.value.as_str()) && named.value != name;
            if !is_known {
                let others: Vec<&str> = services
                    .iter()
                    .map(String::as_str)
                    .filter(|other| *other != name)
                    .collect();
                let message = format!(
                    "\"{}\" is not another group with units or addresses",
                    named.value
                );
                report(
                    problems,
                    named.span,
                    message,
                    suggest(&named.value, &others),
                );
            }
            is_known.then(|| named.value.clone())
        };
        groups[n].follows = raw_group.follows.as_ref().and_then(&mut other);
        groups[n].apart = raw_group
            .apart
            .as_ref()
            .map(|named| named.iter().filter_map(&mut other).collect());
    }

    check_follows(raw, groups, problems);
}

/// Validates `follows`. Chains are rejected because they could form cycles.
fn check_follows(raw: &[RawGroup], groups: &[Group], problems: &mut Vec<Problem>) {
    for (raw, group) in raw.iter().zip(groups) {
        let (Some(written), Some(follows)) = (&raw.follows, &group.follows) else {
            continue;
        };
        let Some(other) = groups.iter().find(|other| other.name == *follows) else {
            continue;
        };
        let error_reply = if let Some(third) = &other.follows {
            Some((
                format!("`follows` cannot be chained: \"{follows}\" already follows \"{third}\""),
                "make both groups follow the same group".to_owned(),
            ))
        } else if group
            .apart
            .as_ref()
            .is_some_and(|apart| apart.contains(follows))
        {
            Some((
                format!("`follows` and `apart` both name \"{follows}\""),
                "keep one of the two".into(),
            ))
        } else if !group
            .candidates
            .iter()
            .any(|node| other.candidates.contains(node))
        {
            let help = format!(
                "add one of these candidates: {}",
                other.candidates.join(", ")
            );
            Some((
                format!(
                    "groups \"{follows}\" and \"{}\" have no candidate in common",
                    group.name
                ),
                help,
            ))
        } else {
            None
        };
        if let Some((message, help)) = error_reply {
            report(problems, written.span, message, help);
        }
    }
}
