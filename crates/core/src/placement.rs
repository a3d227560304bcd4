//! Places groups by colocation, anti-colocation and priority. Each node computes the plan from its own view. Safety
//! does not depend on it: differing views only delay a takeover (H7).

use crate::id::{GroupId, NodeId};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The placement rules of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementRules {
    /// In order of preference.
    pub candidates: Vec<NodeId>,
    /// The group to colocate with.
    pub follows: Option<GroupId>,
    /// The groups to avoid, or all if empty. The rule is symmetric.
    pub apart: Option<Vec<GroupId>>,
    pub priority: i32,
}

/// The observed state of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedGroup {
    pub primary_node: Option<NodeId>,
    /// The eligible candidates.
    pub ready: Vec<NodeId>,
    /// Whether its units are up. Only the primary uses this.
    pub up: bool,
}

/// The computed placement of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupPlacement {
    /// The candidates in failover order.
    pub order: Vec<NodeId>,
    /// The nodes that satisfy the rules better than the primary.
    pub better: Vec<NodeId>,
}

/// All known groups in priority order.
pub struct PlacementPlan<'a> {
    groups: Vec<(GroupId, &'a PlacementRules, &'a ObservedGroup)>,
    /// Each group's index in that list.
    rank: BTreeMap<GroupId, usize>,
    /// The capacity of each node that has a limit.
    rooms: &'a BTreeMap<NodeId, usize>,
}

/// Lower is better: violates `follows`, exceeds `room`, number of `apart` violations.
type Cost = (bool, bool, usize);

impl<'a> PlacementPlan<'a> {
    /// Creates a plan from `groups` in configuration order.
    #[must_use]
    pub fn new(
        groups: &'a [(GroupId, PlacementRules, ObservedGroup)],
        rooms: &'a BTreeMap<NodeId, usize>,
    ) -> PlacementPlan<'a> {
        // A follower is placed after the group that it follows, which therefore limits its priority.
        let precedence = |rules: &PlacementRules| {
            let followed = groups.iter().find(|(id, ..)| rules.follows == Some(*id));
            let limit = followed.map_or(i32::MAX, |(_, followed, _)| followed.priority);
            (Reverse(rules.priority.min(limit)), rules.follows.is_some())
        };
        let mut groups: Vec<_> = groups
            .iter()
            .map(|(id, rules, seen)| (*id, rules, seen))
            .collect();
        groups.sort_by_cached_key(|(_, rules, _)| precedence(rules));
        let rank = groups
            .iter()
            .enumerate()
            .map(|(n, (id, ..))| (*id, n))
            .collect();
        PlacementPlan {
            groups,
            rank,
            rooms,
        }
    }

    fn cost(
        &self,
        id: GroupId,
        rules: &PlacementRules,
        node: NodeId,
        primaries: &BTreeMap<GroupId, NodeId>,
    ) -> Cost {
        let misses = rules
            .follows
            .and_then(|other| primaries.get(&other))
            .is_some_and(|there| *there != node);
        let names = |rules: &PlacementRules, other: &GroupId| {
            rules
                .apart
                .as_ref()
                .is_some_and(|apart| apart.is_empty() || apart.contains(other))
        };
        // Colocated groups never repel each other.
        let unrelated = |other: &GroupId| {
            *other != id
                && rules.follows != Some(*other)
                && self.groups[self.rank[other]].1.follows != Some(id)
        };
        let beside: Vec<GroupId> = primaries
            .iter()
            .filter(|(other, there)| **there == node && unrelated(other))
            .map(|(other, _)| *other)
            .collect();
        let avoids =
            |other: &&GroupId| names(rules, other) || names(self.groups[self.rank[*other]].1, &id);
        let full = self
            .rooms
            .get(&node)
            .is_some_and(|room| beside.len() >= *room);
        (misses, full, beside.iter().filter(avoids).count())
    }

    /// Returns each group's primary, omitting groups on `gone`.
    fn primaries(&self, gone: Option<NodeId>) -> BTreeMap<GroupId, NodeId> {
        let primaries = self
            .groups
            .iter()
            .filter_map(|(id, _, seen)| Some((*id, seen.primary_node?)));
        primaries
            .filter(|(_, primary_node)| Some(*primary_node) != gone)
            .collect()
    }

    fn is_full(&self, node: NodeId, primaries: &BTreeMap<GroupId, NodeId>) -> bool {
        self.rooms
            .get(&node)
            .is_some_and(|room| primaries.values().filter(|there| **there == node).count() >= *room)
    }

    /// Orders the candidates of the groups on `gone`, assuming that earlier groups have been placed. Returns the
    /// resulting primaries.
    fn assign(
        &self,
        gone: Option<NodeId>,
        places: &mut BTreeMap<GroupId, GroupPlacement>,
    ) -> BTreeMap<GroupId, NodeId> {
        let mut primaries = self.primaries(gone);
        for (id, rules, seen) in self
            .groups
            .iter()
            .filter(|(_, _, seen)| seen.primary_node == gone)
        {
            let mut order = rules.candidates.clone();
            order.sort_by_cached_key(|node| {
                (
                    Some(*node) == gone,
                    self.cost(*id, rules, *node, &primaries),
                )
            });
            let able = |node: &&NodeId| {
                seen.ready.contains(node)
                    && Some(**node) != gone
                    && !self.is_full(**node, &primaries)
            };
            let next = order.iter().find(able).copied();
            primaries.extend(next.map(|next| (*id, next)));
            places.entry(*id).or_default().order = order;
        }
        primaries
    }

    /// Computes the placement of every group.
    #[must_use]
    pub fn places(&self) -> BTreeMap<GroupId, GroupPlacement> {
        let mut places = BTreeMap::new();
        let mut leaders: Vec<Option<NodeId>> = self
            .groups
            .iter()
            .map(|(_, _, seen)| seen.primary_node)
            .collect();
        leaders.sort_unstable();
        leaders.dedup();
        leaders
            .into_iter()
            .for_each(|primary_node| drop(self.assign(primary_node, &mut places)));
        // Higher priorities choose first, and later groups see the result.
        let mut primaries = self.primaries(None);
        for (n, (id, rules, seen)) in self.groups.iter().enumerate() {
            let Some(here) = seen.primary_node else {
                continue;
            };
            // A follower does not move to make way for this group.
            let stays = |other: &GroupId| {
                self.rank[other] < n || self.groups[self.rank[other]].1.follows.is_some()
            };
            let before = primaries
                .iter()
                .filter(|(other, there)| **there != here || stays(other));
            let before = before.map(|(other, there)| (*other, *there)).collect();
            let cost = self.cost(*id, rules, here, &before);
            let better =
                |node: &&NodeId| **node != here && self.cost(*id, rules, **node, &primaries) < cost;
            let better: Vec<NodeId> = rules.candidates.iter().filter(better).copied().collect();
            if let Some(next) = better.iter().find(|node| seen.ready.contains(node)) {
                primaries.insert(*id, *next);
            }
            places.get_mut(id).expect("it was dealt").better = better;
        }
        places
    }

    /// Returns, for each group without a primary, the eligible nodes that other groups fill.
    #[must_use]
    pub fn without_room(&self) -> BTreeMap<GroupId, Vec<NodeId>> {
        let primaries = self.assign(None, &mut BTreeMap::new());
        let full = |id: &GroupId, seen: &ObservedGroup| {
            let others = seen
                .ready
                .iter()
                .filter(|node| primaries.get(id) != Some(node));
            others
                .filter(|node| self.is_full(**node, &primaries))
                .copied()
                .collect()
        };
        let down = self
            .groups
            .iter()
            .filter(|(.., seen)| seen.primary_node.is_none());
        down.map(|(id, _, seen)| (*id, full(id, seen))).collect()
    }

    /// Returns each group's final primary after failover and preemption.
    #[must_use]
    pub fn settled(&self) -> BTreeMap<GroupId, NodeId> {
        let mut places = BTreeMap::new();
        let mut primaries = self.assign(None, &mut places);

        for (n, (id, _, seen)) in self
            .groups
            .iter()
            .enumerate()
            .filter(|(_, (.., seen))| seen.primary_node.is_none())
        {
            if primaries.contains_key(id) {
                continue;
            }
            let there = |node: &NodeId,
                         groups: &[(GroupId, &PlacementRules, &ObservedGroup)]|
             -> Vec<GroupId> {
                groups
                    .iter()
                    .map(|(other, ..)| *other)
                    .filter(|other| primaries.get(other) == Some(node))
                    .collect()
            };
            // The groups to preempt, if that makes enough room.
            let lesser = |node: &NodeId| {
                let left = self
                    .rooms
                    .get(node)?
                    .checked_sub(there(node, &self.groups[..n]).len() + 1)?;
                Some((
                    *node,
                    there(node, &self.groups[n + 1..])
                        .into_iter()
                        .skip(left)
                        .collect::<Vec<_>>(),
                ))
            };

            let able = places[id]
                .order
                .iter()
                .filter(|node| seen.ready.contains(node));
            let Some((node, others)) = able.filter_map(lesser).next() else {
                continue;
            };

            primaries.insert(*id, node);
            primaries.retain(|other, _| !others.contains(other));
            for other in others {
                let (_, rules, theirs) = self.groups[self.rank[&other]];
                let mut order = rules.candidates.clone();
                order.sort_by_cached_key(|node| self.cost(other, rules, *node, &primaries));
                let next = order.into_iter().find(|there| {
                    theirs.ready.contains(there) && !self.is_full(*there, &primaries)
                });
                primaries.extend(next.map(|next| (other, next)));
            }
        }
        primaries
    }

    /// Returns the groups that fit on `me`. `squeezed` groups are starting or lack room, and preempt lower priorities.
    /// Otherwise running groups stay, so lowering a limit stops nothing.
    #[must_use]
    pub fn with_room(&self, me: NodeId, squeezed: &[GroupId]) -> Vec<GroupId> {
        let all = self.groups.iter().map(|(id, ..)| *id);
        let Some(room) = self.rooms.get(&me) else {
            return all.collect();
        };
        let here = |seen: &ObservedGroup| seen.primary_node == Some(me);
        let stay = self
            .groups
            .iter()
            .filter(|(id, _, seen)| here(seen) || squeezed.contains(id));
        let stay: Vec<GroupId> = stay.map(|(id, ..)| *id).take(*room).collect();
        let primaries = self.assign(None, &mut BTreeMap::new());
        let gives_way = |id: &GroupId| {
            squeezed
                .iter()
                .any(|other| stay.contains(other) && self.rank[other] < self.rank[id])
        };
        let fits = |(id, _, seen): &&(GroupId, &PlacementRules, &ObservedGroup)| match here(seen) {
            true => stay.contains(id) || seen.up && !gives_way(id),
            false => primaries.get(id) == Some(&me) || !self.is_full(me, &primaries),
        };
        self.groups
            .iter()
            .filter(fits)
            .map(|(id, ..)| *id)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);
    const C: NodeId = NodeId(3);

    fn group(
        n: u64,
        primary_node: Option<NodeId>,
        change: impl Fn(&mut PlacementRules),
    ) -> (GroupId, PlacementRules, ObservedGroup) {
        let mut rules = PlacementRules {
            candidates: vec![A, B, C],
            ..PlacementRules::default()
        };
        change(&mut rules);
        let ready = rules
            .candidates
            .iter()
            .filter(|node| Some(**node) != primary_node)
            .copied()
            .collect();
        (
            GroupId(n),
            rules,
            ObservedGroup {
                primary_node,
                ready,
                up: false,
            },
        )
    }

    fn places(groups: &[(GroupId, PlacementRules, ObservedGroup)]) -> Vec<GroupPlacement> {
        let places = PlacementPlan::new(groups, &BTreeMap::new()).places();
        groups.iter().map(|(id, ..)| places[id].clone()).collect()
    }

    #[test]
    fn configuration_order_applies_without_rules() {
        let all = places(&[
            group(1, Some(A), |_| ()),
            group(2, Some(A), |_| ()),
            group(3, None, |_| ()),
        ]);
        assert_eq!(
            all[0],
            GroupPlacement {
                order: vec![B, C, A],
                better: vec![]
            }
        );
        assert_eq!(all[1], all[0]);
        assert_eq!(
            all[2],
            GroupPlacement {
                order: vec![A, B, C],
                better: vec![]
            }
        );
    }

    #[test]
    fn groups_that_keep_apart_spread_when_their_node_dies() {
        let apart = |of: &'static [u64]| {
            move |rules: &mut PlacementRules| {
                rules.apart = Some(of.iter().map(|n| GroupId(*n)).collect())
            }
        };
        let all = places(&[
            group(1, Some(A), apart(&[2, 3])),
            group(2, Some(A), apart(&[])),
            group(3, Some(B), apart(&[1, 2])),
        ]);
        assert_eq!(all[0].order[0], C, "B has one already");
        assert_eq!(all[1].order[0], B, "each has one then, and B comes first");
        // One of the two that are beside each other moves, and it is the same one for everybody.
        assert_eq!((&all[0].better, &all[1].better), (&vec![], &vec![C]));
        assert!(all[2].better.is_empty());
    }

    #[test]
    fn apart_is_symmetric() {
        let all = places(&[
            group(1, Some(A), |rules| rules.apart = Some(vec![GroupId(2)])),
            group(2, Some(B), |_| ()),
        ]);
        assert_eq!((all[0].order[0], all[1].order[0]), (C, C));
    }

    #[test]
    fn a_group_follows_another() {
        let follows = |rules: &mut PlacementRules| rules.follows = Some(GroupId(2));
        let all = places(&[group(1, Some(A), follows), group(2, Some(C), |_| ())]);
        assert_eq!((all[0].order[0], &all[0].better), (C, &vec![C]));
        let all = places(&[
            group(1, Some(A), follows),
            group(2, Some(A), |rules| rules.candidates = vec![A, C, B]),
        ]);
        assert_eq!(
            (all[0].order[0], all[1].order[0], all[0].better.len()),
            (C, C, 0),
            "they go together"
        );
    }

    #[test]
    fn a_follower_has_its_priority_up_to_that_of_the_followed_group() {
        let running = |room: usize, priorities: [i32; 3]| {
            let groups = [0_u8, 1, 2].map(|n| {
                group(n.into(), None, |rules| {
                    rules.candidates = vec![A];
                    rules.priority = priorities[usize::from(n)];
                    rules.follows = (n == 0).then_some(GroupId(1));
                })
            });
            let settled = PlacementPlan::new(&groups, &BTreeMap::from([(A, room)])).settled();
            settled.keys().map(|id| id.0).collect::<Vec<_>>()
        };
        assert_eq!(running(2, [5, 10, 0]), [0, 1]);
        assert_eq!(running(2, [0, 10, 5]), [1, 2]);
        assert_eq!(running(1, [20, 10, 0]), [1]);
    }

    #[test]
    fn higher_priority_gets_capacity() {
        let rooms = BTreeMap::from([(A, 1), (B, 1)]);
        let important = |rules: &mut PlacementRules| rules.priority = 5;
        let only = |node: NodeId| {
            move |mut group: (GroupId, PlacementRules, ObservedGroup)| {
                group.2.ready = vec![node];
                group
            }
        };
        let room = |groups: &[_], squeezed: &[GroupId]| {
            PlacementPlan::new(groups, &rooms).with_room(A, squeezed)
        };
        let groups = [
            group(1, Some(A), |_| ()),
            only(A)(group(2, None, important)),
            group(3, Some(B), |_| ()),
        ];
        assert_eq!(room(&groups, &[]), [GroupId(1)], "it is full");
        assert_eq!(
            room(&groups, &[GroupId(2)]),
            [],
            "first the one stops, then the other may come"
        );
        assert_eq!(
            PlacementPlan::new(&groups, &rooms).with_room(C, &[]).len(),
            3,
            "any number"
        );
        let groups = [
            group(1, None, |_| ()),
            group(2, None, important),
            group(3, Some(B), |_| ()),
        ]
        .map(only(A));
        assert_eq!(room(&groups, &[]), [GroupId(2)]);
        let groups = [
            group(1, None, |_| ()),
            group(2, None, important),
            group(3, Some(B), |_| ()),
        ];
        assert_eq!(room(&groups, &[]), [GroupId(2)], "the other one goes to C");
        assert_eq!(
            PlacementPlan::new(&groups, &rooms).places()[&GroupId(1)].order,
            [C, A, B],
            "A is taken by the other then"
        );
        let groups = [group(1, Some(A), |_| ()), group(2, Some(A), important)];
        assert_eq!(room(&groups, &[]), [GroupId(2)], "both came at once");
        let groups = [group(1, Some(B), |_| ()), group(2, Some(C), important)];
        assert_eq!(room(&groups, &[]).len(), 2, "a spare for either");
    }

    #[test]
    fn running_groups_exceed_capacity_until_preempted() {
        let rooms = BTreeMap::from([(A, 1)]);
        let with = |priority| {
            move |rules: &mut PlacementRules| {
                (rules.priority, rules.candidates) = (priority, vec![A])
            }
        };
        let up = |mut group: (GroupId, PlacementRules, ObservedGroup)| {
            group.2.up = true;
            group
        };
        let mut groups = vec![
            up(group(1, Some(A), with(5))),
            up(group(2, Some(A), with(0))),
            group(3, None, with(3)),
        ];
        groups[2].2.ready = vec![A];
        let room = |groups: &[_], squeezed: &[GroupId]| {
            PlacementPlan::new(groups, &rooms).with_room(A, squeezed)
        };
        assert_eq!(
            room(&groups, &[]),
            [GroupId(1), GroupId(2)],
            "the room was lowered"
        );
        assert_eq!(
            room(&groups, &[GroupId(3)]),
            [GroupId(1), GroupId(2)],
            "it would have no place all the same"
        );
        groups[2].1.priority = 7;
        assert_eq!(
            room(&groups, &[GroupId(3)]),
            [],
            "first both stop, then it may come"
        );
        assert_eq!(
            PlacementPlan::new(&groups, &rooms).settled(),
            BTreeMap::from([(GroupId(3), A)])
        );
        groups[2].1.priority = 3;
        assert_eq!(PlacementPlan::new(&groups, &rooms).settled().len(), 2);
    }

    #[test]
    fn higher_priority_preempts() {
        let rooms = BTreeMap::from([(C, 1)]);
        let important =
            |rules: &mut PlacementRules| (rules.priority, rules.candidates) = (5, vec![B, C]);
        let mut groups = [group(1, Some(C), |_| ()), group(2, None, important)];
        (groups[0].2.ready, groups[1].2.ready) = (vec![A], vec![C]);
        let settled = PlacementPlan::new(&groups, &rooms).settled();
        assert_eq!(settled, BTreeMap::from([(GroupId(1), A), (GroupId(2), C)]));
        groups[0].2.ready.clear();
        assert_eq!(
            PlacementPlan::new(&groups, &rooms).settled(),
            BTreeMap::from([(GroupId(2), C)]),
            "the other one stops"
        );
    }

    /// Every order is a permutation of the candidates, and placement never oscillates.
    #[test]
    fn plans_converge() {
        let mut rng = crate::rng::Rng::new(7);
        let mut pick = |n: u64| rng.bits() % n;
        for _ in 0..2000 {
            let nodes: Vec<NodeId> = (1..=2 + pick(4)).map(NodeId).collect();
            let count = 1 + pick(6);
            let mut groups: Vec<(GroupId, PlacementRules, ObservedGroup)> = (0..count)
                .map(|n| {
                    let mut candidates = nodes.clone();
                    candidates.rotate_left(usize::try_from(pick(nodes.len() as u64)).unwrap());
                    let apart = (0..count)
                        .filter(|other| *other != n && pick(2) == 0)
                        .map(GroupId)
                        .collect();
                    let apart = (pick(3) > 0).then_some(apart);
                    let follows = (n > 0 && pick(4) == 0).then_some(GroupId(0));
                    let primary_node = Some(candidates[0]);
                    let rules = PlacementRules {
                        candidates,
                        follows,
                        apart,
                        priority: i32::try_from(pick(3)).unwrap(),
                    };
                    (
                        GroupId(n),
                        rules,
                        ObservedGroup {
                            primary_node,
                            ready: nodes.clone(),
                            up: true,
                        },
                    )
                })
                .collect();
            let rooms = nodes
                .iter()
                .filter(|_| pick(3) == 0)
                .map(|node| (*node, 2))
                .collect();
            for step in 0.. {
                assert!(step < 50, "it goes on for ever: {groups:?}");
                let places = PlacementPlan::new(&groups, &rooms).places();
                for (id, rules, _) in &groups {
                    let (mut order, mut all) = (places[id].order.clone(), rules.candidates.clone());
                    order.sort_unstable();
                    all.sort_unstable();
                    assert_eq!(order, all);
                }
                // Each node hands over its own groups, all at the same time.
                let plan = PlacementPlan::new(&groups, &rooms);
                let fits = |id, node| plan.with_room(node, &[]).contains(&id);
                let better = |id| places[&id].better.iter().find(|node| fits(id, **node));
                let moves = groups
                    .iter()
                    .filter_map(|(id, ..)| Some((*id, *better(*id)?)));
                let moves: BTreeMap<GroupId, NodeId> = moves.collect();
                if moves.is_empty() {
                    break;
                }
                for (id, _, seen) in &mut groups {
                    seen.primary_node = moves.get(id).copied().or(seen.primary_node);
                }
            }
        }
    }
}
