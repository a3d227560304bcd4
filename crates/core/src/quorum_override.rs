//! The quorum override that `hotspare force` records, and how one override follows another.

use crate::fault::{Fault, is_disabled};
use std::cmp::Reverse;

/// The quorum override that `hotspare force` records after the permanent loss of a majority.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct QuorumOverride {
    /// The number of overrides in the cluster's history.
    pub count: u32,
    pub reason: String,
    /// Nodes declared lost. They cannot vote or become primary, and their messages are ignored.
    pub lost: Vec<String>,
    /// Lost nodes that were rebuilt. They are eligible again and are catching up on voter state.
    pub back: Vec<String>,
    /// Rebuilt nodes that vote again.
    pub votes: Vec<String>,
}

impl QuorumOverride {
    /// Returns the override that follows `former` and also declares the nodes in `lost` lost.
    ///
    /// A node whose vote was restored is an ordinary voter again. If it stayed listed, it would discard its registers.
    #[must_use]
    pub fn next(former: Option<&QuorumOverride>, lost: &[String], reason: &str) -> QuorumOverride {
        let mut next = former.cloned().unwrap_or_default();
        next.count += 1;
        next.reason = reason.trim().to_owned();
        if lost.is_empty() && is_disabled(Fault::RestoredVotersStayLost) {
            return next;
        }
        let restored = std::mem::take(&mut next.votes);
        for list in [&mut next.lost, &mut next.back] {
            list.retain(|name| !restored.contains(name) && !lost.contains(name));
        }
        next.lost.extend_from_slice(lost);
        next
    }

    /// Returns the lost nodes that do not vote again yet.
    pub fn without_vote(&self) -> impl Iterator<Item = &String> {
        self.lost.iter().filter(|it| !self.votes.contains(it))
    }

    /// Orders the records of one cluster: by their count, and then by how far the lost nodes have returned. The lists
    /// are dropped last.
    #[must_use]
    pub fn rank(&self) -> impl Ord + use<> {
        let steps_left = (2 * self.lost.len()).saturating_sub(self.back.len() + self.votes.len());
        (self.count, Reverse(steps_left), self.lost.is_empty())
    }

    /// Whether `name` was lost and is not on `list`.
    #[must_use]
    pub fn is_excluded(&self, name: &str, list: &[String]) -> bool {
        self.lost.iter().any(|lost| lost == name) && !list.iter().any(|back| back == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nodes_without_a_vote_stay_lost() {
        let names = |text: &str| {
            text.split_whitespace()
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        let first = QuorumOverride::next(None, &names("a b c"), "fire");
        let former = QuorumOverride {
            back: names("a b"),
            votes: names("a"),
            ..first
        };
        for (named, lost, back) in [("", "b c", "b"), ("a b", "c a b", "")] {
            let next = QuorumOverride::next(Some(&former), &names(named), "flood");
            assert_eq!(
                (next.count, next.lost, next.back, next.votes),
                (2, names(lost), names(back), Vec::new())
            );
        }
    }
}
