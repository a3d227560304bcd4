//! Decides whether a group is sure to find `room`.
//!
//! The placement plan is only the likely outcome. Each node plans from its own view, which lacks the groups that it
//! cannot run and counts on standbys that have no majority, and leases expire at different times. So OK requires a
//! place in whichever order the groups arrive.

use super::GroupFacts;
use crate::id::NodeId;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A group that needs a new primary.
pub(super) struct Contender<'a> {
    pub group: &'a GroupFacts,
    /// The standbys that may take or reserve a place for it, in order of preference.
    pub standbys: Vec<NodeId>,
    /// Those that would take over promptly if they had room.
    pub able: Vec<NodeId>,
    /// Only one candidate remains. Any other could appear ready to it, even one that does not report to this node.
    pub has_one_candidate: bool,
}

/// The groups that fail over together, and the places for which they compete.
pub(super) struct Contention<'a> {
    /// In configuration order.
    pub contenders: Vec<Contender<'a>>,
    /// The free places of each node that has a limit.
    pub free: BTreeMap<NodeId, usize>,
    /// Some group has `apart`, which can change the order of any group's standbys.
    pub spreads: bool,
}

impl Contention<'_> {
    /// Returns the contenders whose places other groups could use up.
    pub fn at_risk(&self) -> impl Iterator<Item = &Contender<'_>> {
        let destinations: Vec<_> = self
            .contenders
            .iter()
            .map(|contender| self.destinations(contender))
            .collect();
        let all = 0..self.contenders.len();
        let is_at_risk = move |n: &usize| {
            let able = &self.contenders[*n].able;
            let places: Option<usize> = able.iter().map(|node| self.free.get(node)).sum();
            let rivals = destinations.iter().enumerate().filter(|(other, nodes)| {
                other != n
                    && nodes.iter().any(|node| able.contains(node))
                    && !self.precedes(*n, *other)
            });
            places.is_some_and(|places| rivals.count() >= places)
        };
        all.filter(is_at_risk).map(|n| &self.contenders[n])
    }

    /// Returns the nodes on which a contender may end up. It does not pass a standby that has room for every group.
    fn destinations<'b>(&self, contender: &'b Contender) -> &'b [NodeId] {
        let is_reordered = contender.group.rules.follows.is_some() || self.spreads;
        let demand = |node: &NodeId| {
            self.contenders
                .iter()
                .filter(|it| it.standbys.contains(node))
                .count()
        };
        let accepts = |node: &NodeId| {
            !is_reordered
                && contender.able.contains(node)
                && self.free.get(node).is_none_or(|free| *free >= demand(node))
        };
        let last = contender.standbys.iter().position(accepts);
        &contender.standbys[..last.map_or(contender.standbys.len(), |last| last + 1)]
    }

    /// Returns whether contender `first` gets a place before `second`. Its rank counts only if a single node decides,
    /// and its lease does not expire later.
    fn precedes(&self, first: usize, second: usize) -> bool {
        let group = |n: usize| self.contenders[n].group;
        let rank = |n: usize| {
            (
                group(n).rules.follows.is_some(),
                Reverse(group(n).rules.priority),
                n,
            )
        };
        self.contenders[first].has_one_candidate
            && rank(first) < rank(second)
            && group(first).outage_budget <= group(second).outage_budget
    }
}
