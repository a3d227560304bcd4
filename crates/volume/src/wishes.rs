//! Combines the in-sync set requests of a group's volumes in the lease client. A node is in sync only if it has the
//! acknowledged writes of every volume (D0).
//!
//! Requests are numbered. A volume keeps waiting for each peer that it requested until it learns that a later request
//! was processed ([`crate::Input::AckSet`]). The combined set thus never contains a node that some volume does not wait
//! for, regardless of delays between the daemons.

use crate::fault::{VolumeFault, taken_out};
use hotspare_core::lease::CopyState;
use hotspare_core::{Epoch, NodeSet, Noted};
use std::collections::BTreeMap;

/// The latest reports from one volume's daemon.
#[derive(Clone, Debug)]
struct One {
    data: CopyState,
    /// The epoch, number and set of the latest request.
    wish: Option<(Epoch, u64, NodeSet)>,
    /// The latest checkpoint and its epoch.
    noted: Option<(Epoch, Noted)>,
}

/// A volume without a running daemon, which cannot be promoted.
const GONE: One = One { data: CopyState { born_here: false, fit: false }, wish: None, noted: None };

/// The requests of a group's volumes, by volume name.
#[derive(Clone, Debug)]
pub struct InSyncRequests(BTreeMap<String, One>);

impl InSyncRequests {
    /// Starts with no daemon attached to any of `volumes`.
    #[must_use]
    pub fn of<'a>(volumes: impl IntoIterator<Item = &'a str>) -> InSyncRequests {
        InSyncRequests(volumes.into_iter().map(|name| (name.to_owned(), GONE)).collect())
    }

    /// Attaches a new daemon for `volume`. Until its first request, the volume keeps the current set. Returns false for
    /// an unknown volume.
    pub fn attach(&mut self, volume: &str, data: CopyState) -> bool {
        self.0.get_mut(volume).map(|one| *one = One { data, ..GONE }).is_some()
    }

    /// Updates the replica state of an attached volume. Returns false for an unknown volume.
    pub fn worth(&mut self, volume: &str, data: CopyState) -> bool {
        self.0.get_mut(volume).map(|one| one.data = data).is_some()
    }

    /// Detaches the daemon of `volume`.
    pub fn gone(&mut self, volume: &str) {
        self.attach(volume, GONE.data);
    }

    /// Records a request. `number` increases with each one.
    pub fn wish(&mut self, volume: &str, epoch: Epoch, number: u64, set: NodeSet) {
        if let Some(one) = self.0.get_mut(volume) {
            one.wish = Some((epoch, number, set));
        }
    }

    /// Records the checkpoint that all in-sync replicas of `volume` have reached.
    pub fn note(&mut self, volume: &str, epoch: Epoch, noted: Noted) {
        if let Some(one) = self.0.get_mut(volume) {
            one.noted = Some((epoch, noted));
        }
    }

    /// Returns the checkpoint that all volumes have reached in `epoch`, or the default if one has not reported.
    #[must_use]
    pub fn noted(&self, epoch: Epoch) -> Noted {
        let noted = |one: &One| one.noted.filter(|noted| noted.0 == epoch).map_or(Noted::default(), |(_, noted)| noted);
        self.0.values().map(noted).min().unwrap_or_default()
    }

    /// Returns the combined state of the local replicas. A node is promoted with all of them or with none.
    #[must_use]
    pub fn data(&self) -> CopyState {
        CopyState {
            born_here: self.0.values().all(|one| one.data.born_here),
            fit: self.0.values().all(|one| one.data.fit),
        }
    }

    /// Returns the first volume, by name, whose local replica cannot be promoted.
    #[must_use]
    pub fn unfit(&self) -> Option<&str> {
        self.0.iter().find(|(_, one)| !one.data.fit).map(|(name, _)| name.as_str())
    }

    /// Returns the set to request in `epoch`, given the voters' `chosen` set, or `None` if no volume has made a
    /// request.
    #[must_use]
    pub fn wanted(&self, epoch: Epoch, chosen: NodeSet) -> Option<NodeSet> {
        let wishes = || self.0.values().map(|one| one.wish.filter(|wish| wish.0 == epoch).map(|(_, _, set)| set));
        if taken_out(VolumeFault::OneWishIsEnough) {
            return wishes().flatten().reduce(|all, set| all.union(&set));
        }
        wishes().any(|wish| wish.is_some()).then(|| {
            let all = |node: &_| wishes().all(|wish| wish.unwrap_or(chosen).contains(*node));
            NodeSet::of(wishes().flatten().next().iter().flat_map(NodeSet::iter).filter(all)).expect("a subset fits")
        })
    }

    /// Returns the number of the latest processed request of `volume`, and its acknowledgement set (D1). The set
    /// includes the peers that it requested, because the other volumes may request them at any time.
    #[must_use]
    pub fn answer(&self, volume: &str, epoch: Epoch, acks: NodeSet) -> (u64, NodeSet) {
        match self.0.get(volume).and_then(|one| one.wish).filter(|wish| wish.0 == epoch) {
            Some((_, number, _)) if taken_out(VolumeFault::OwnWishIsForgotten) => (number, acks),
            Some((_, number, set)) => (number, acks.union(&set)),
            None => (0, acks),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::NodeId;

    const NOW: Epoch = Epoch(7);

    fn set(nodes: &[u64]) -> NodeSet {
        NodeSet::of(nodes.iter().copied().map(NodeId)).unwrap()
    }

    #[test]
    fn a_node_is_in_sync_when_all_volumes_request_it() {
        let mut wishes = InSyncRequests::of(["data", "wal"]);
        assert_eq!(wishes.wanted(NOW, set(&[1, 2])), None);
        wishes.wish("data", NOW, 1, set(&[1, 2, 3]));
        assert_eq!(wishes.wanted(NOW, set(&[1, 2])), Some(set(&[1, 2])), "a volume without a request keeps the set");
        wishes.wish("wal", NOW, 1, set(&[1, 3]));
        assert_eq!(wishes.wanted(NOW, set(&[1, 2])), Some(set(&[1, 3])));
        assert_eq!(wishes.wanted(NOW.next(), set(&[1, 2])), None, "requests of another term are ignored");
        wishes.gone("wal");
        assert_eq!(wishes.wanted(NOW, set(&[1])), Some(set(&[1])), "a detached volume blocks additions");
    }

    #[test]
    fn a_volume_waits_for_requested_peers_until_it_withdraws_them() {
        let mut wishes = InSyncRequests::of(["data", "wal"]);
        assert_eq!(wishes.answer("data", NOW, set(&[1])), (0, set(&[1])));
        wishes.wish("data", NOW, 4, set(&[1, 2]));
        assert_eq!(wishes.answer("data", NOW, set(&[1])), (4, set(&[1, 2])));
        assert_eq!(wishes.answer("wal", NOW, set(&[1])), (0, set(&[1])));
        wishes.wish("data", NOW, 5, set(&[1]));
        assert_eq!(wishes.answer("data", NOW, set(&[1, 3])), (5, set(&[1, 3])));
        assert_eq!(wishes.answer("data", NOW.next(), set(&[1])), (0, set(&[1])));
    }

    #[test]
    fn the_checkpoint_is_the_minimum_of_all_volumes() {
        let mut wishes = InSyncRequests::of(["data", "wal"]);
        let noted = |steps| Noted::at(NOW, steps);
        wishes.note("data", NOW, noted(5));
        assert_eq!(wishes.noted(NOW), Noted::default(), "one volume has not reported");
        wishes.note("wal", NOW, noted(4));
        assert_eq!((wishes.noted(NOW), wishes.noted(NOW.next())), (noted(4), Noted::default()));
        wishes.gone("wal");
        assert_eq!(wishes.noted(NOW), Noted::default());
    }

    #[test]
    fn a_node_is_promotable_only_with_all_of_its_replicas() {
        let [none, both] = [false, true].map(|yes| CopyState { born_here: yes, fit: yes });
        let mut wishes = InSyncRequests::of(["data", "wal"]);
        assert!(wishes.attach("data", both) && !wishes.attach("dat", both));
        assert_eq!((wishes.data(), wishes.unfit()), (none, Some("wal")));
        wishes.attach("wal", both);
        assert_eq!((wishes.data(), wishes.unfit()), (both, None));
        wishes.wish("wal", NOW, 1, set(&[1]));
        wishes.worth("wal", both);
        assert_eq!(wishes.answer("wal", NOW, set(&[2])).0, 1, "a state update keeps the request");
        wishes.gone("data");
        assert_eq!(wishes.data(), none);
    }
}
