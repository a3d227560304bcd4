//! Applies `hotspare_core::placement` to the groups of this node.

use super::{Daemon, Outgoing};
use crate::group::GroupDriver;
use hotspare_config::Config;
use hotspare_core::lease::Input;
use hotspare_core::placement::{ObservedGroup, PlacementPlan, PlacementRules};
use hotspare_core::{GroupId, NodeId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Lease periods that a group without room waits before it preempts another, multiplied by this node's rank.
const PREEMPT_AFTER_LEASES: u32 = 2;

type PlacedGroup = (GroupId, PlacementRules, ObservedGroup);

/// The placement rules and the last observed state.
#[derive(Default)]
pub struct Placement {
    rules: BTreeMap<GroupId, PlacementRules>,
    rooms: BTreeMap<NodeId, usize>,
    seen: Vec<PlacedGroup>,
    /// Since when each group has been down for lack of room.
    waits: BTreeMap<GroupId, Timestamp>,
    preempting: Vec<GroupId>,
    next_check: u64,
}

impl Placement {
    /// Collects the rules. The result is empty if candidate order alone decides.
    pub fn new(config: &Config, me: &str) -> Self {
        let rooms = config.capacities();
        let groups = || config.groups_of(me).filter(|group| !group.is_lock());
        let has_rules = groups().any(|group| group.follows.is_some() || group.apart.is_some())
            || !rooms.is_empty();
        let rules = if has_rules {
            groups()
                .map(|group| (group.id, group.placement_rules()))
                .collect()
        } else {
            BTreeMap::new()
        };
        Self {
            rules,
            rooms,
            ..Self::default()
        }
    }
}

impl Daemon {
    /// Keeps the placement up to date, and stops the groups that do not fit.
    pub(super) fn update_placement(&mut self, now: Timestamp, out: &mut Outgoing) {
        // A group that is up stays, so one that exceeds the room must be noticed while it starts.
        let is_urgent = || {
            !self.placement.rooms.is_empty() && self.groups.values().any(GroupDriver::is_starting)
        };
        if self.placement.rules.is_empty() || now.boot < self.placement.next_check && !is_urgent() {
            return;
        }
        self.placement.next_check = now.plus(POLL_INTERVAL).boot;
        // Changes during a pause are picked up after it.
        let is_paused = self.groups.values().any(|run| run.paused());
        if !is_paused {
            self.recompute_placement(now, out);
            self.groups.values_mut().for_each(GroupDriver::enforce_room);
        }

        if let Some(&room) = self.placement.rooms.get(&self.me.id) {
            let mut used: usize = self
                .groups
                .values_mut()
                .map(|run| usize::from(run.keep_place()))
                .sum();
            for run in self.groups.values_mut() {
                used += usize::from((used < room || run.paused()) && run.take_place());
            }
        }
    }

    /// Recomputes the placement and passes changes to each group.
    fn recompute_placement(&mut self, now: Timestamp, out: &mut Outgoing) {
        // Keep configuration order.
        let known = self.config.groups.iter().filter_map(|group| {
            let rules = self.placement.rules.get(&group.id)?.clone();
            Some((group.id, rules, self.groups.get(&group.id)?.seen(&self.me)))
        });
        let seen: Vec<PlacedGroup> = known.collect();
        let preempting = self.preempting(&seen, now);
        if seen == self.placement.seen && preempting == self.placement.preempting {
            return;
        }

        let plan = PlacementPlan::new(&seen, &self.placement.rooms);
        let fits = plan.with_room(self.me.id, &preempting);
        for (group, place) in plan.places() {
            self.input(group, Input::Place(place), out);
            let run = self.groups.get_mut(&group).expect("it was seen");
            let full = run.set_full(!fits.contains(&group));
            self.inputs(group, full, out);
        }
        self.placement.seen = seen;
        self.placement.preempting = preempting;
    }

    /// Returns the groups that may preempt others on this node: those that have been down for lack of room for long
    /// enough, and those that are starting. Another group may have taken the room while their bid was pending.
    fn preempting(&mut self, seen: &[PlacedGroup], now: Timestamp) -> Vec<GroupId> {
        let me = self.me.id;
        let down = |(id, _, seen): &&PlacedGroup| {
            seen.primary_node.is_none() && seen.ready == [me] && self.groups[id].is_full()
        };
        let down: Vec<_> = seen.iter().filter(down).collect();
        self.placement
            .waits
            .retain(|id, _| down.iter().any(|(other, ..)| other == id));

        let ids = seen.iter().map(|(id, ..)| *id);
        let mut due: Vec<_> = ids.filter(|id| self.groups[id].is_starting()).collect();
        for (id, rules, _) in down {
            let since = *self.placement.waits.entry(*id).or_insert(now);
            let before = rules
                .candidates
                .iter()
                .take_while(|node| **node != me)
                .count();
            let turns = PREEMPT_AFTER_LEASES * (1 + u32::try_from(before).expect("few candidates"));
            let wait_limit = self.groups[id].config.timetable.lease * turns;
            due.extend((now.longest_since(since) >= wait_limit).then_some(*id));
        }
        due
    }
}
