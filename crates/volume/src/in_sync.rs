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
struct VolumeReports {
    data: CopyState,
    /// The epoch, number and set of the latest request.
    wish: Option<(Epoch, u64, NodeSet)>,
    /// The latest checkpoint and its epoch.
    noted: Option<(Epoch, Noted)>,
}

/// A volume without a running daemon, which cannot be promoted.
const DETACHED: VolumeReports =
    VolumeReports { data: CopyState { born_here: false, fit: false }, wish: None, noted: None };

/// The requests of a group's volumes, by volume name.
#[derive(Clone, Debug)]
pub struct InSyncRequests(BTreeMap<String, VolumeReports>);

impl InSyncRequests {
    /// Starts with no daemon attached to any of `volumes`.
    #[must_use]
    pub fn of<'a>(volumes: impl IntoIterator<Item = &'a str>) -> InSyncRequests {
        InSyncRequests(volumes.into_iter().map(|name| (name.to_owned(), DETACHED)).collect())
    }

    /// Attaches a new daemon for `volume`. Until its first request, the volume keeps the current set. Returns false for
    /// an unknown volume.
    pub fn attach(&mut self, volume: &str, data: CopyState) -> bool {
        self.0.get_mut(volume).map(|reports| *reports = VolumeReports { data, ..DETACHED }).is_some()
    }

    /// Updates the replica state of an attached volume. Returns false for an unknown volume.
    pub fn worth(&mut self, volume: &str, data: CopyState) -> bool {
        self.0.get_mut(volume).map(|reports| reports.data = data).is_some()
    }

    /// Detaches the daemon of `volume`.
    pub fn gone(&mut self, volume: &str) {
        self.attach(volume, DETACHED.data);
    }

    /// Records a request. `number` increases with each one.
    pub fn wish(&mut self, volume: &str, epoch: Epoch, number: u64, set: NodeSet) {
        if let Some(reports) = self.0.get_mut(volume) {
            reports.wish = Some((epoch, number, set));
        }
    }

    /// Records the checkpoint that all in-sync replicas of `volume` have reached.
    pub fn note(&mut self, volume: &str, epoch: Epoch, noted: Noted) {
        if let Some(reports) = self.0.get_mut(volume) {
            reports.noted = Some((epoch, noted));
        }
    }

    /// Returns the checkpoint that all volumes have reached in `epoch`, or the default if one has not reported.
    #[must_use]
    pub fn noted(&self, epoch: Epoch) -> Noted {
        let noted = |reports: &VolumeReports| {
            reports.noted.filter(|noted| noted.0 == epoch).map_or(Noted::default(), |(_, noted)| noted)
        };
        self.0.values().map(noted).min().unwrap_or_default()
    }

    /// Returns the combined state of the local replicas. A node is promoted with all of them or with none.
    #[must_use]
    pub fn data(&self) -> CopyState {
        CopyState {
            born_here: self.0.values().all(|reports| reports.data.born_here),
            fit: self.0.values().all(|reports| reports.data.fit),
        }
    }

    /// Returns the first volume, by name, whose local replica cannot be promoted.
    #[must_use]
    pub fn unfit(&self) -> Option<&str> {
        self.0.iter().find(|(_, reports)| !reports.data.fit).map(|(name, _)| name.as_str())
    }

    /// Returns the set to request in `epoch`, given the voters' `chosen` set, or `None` if no volume has made a
    /// request.
    #[must_use]
    pub fn wanted(&self, epoch: Epoch, chosen: NodeSet) -> Option<NodeSet> {
        let requests =
            || self.0.values().map(|reports| reports.wish.filter(|wish| wish.0 == epoch).map(|(_, _, set)| set));
        if taken_out(VolumeFault::OneWishIsEnough) {
            return requests().flatten().reduce(|all, set| all.union(&set));
        }
        requests().any(|wish| wish.is_some()).then(|| {
            let all = |node: &_| requests().all(|wish| wish.unwrap_or(chosen).contains(*node));
            NodeSet::of(requests().flatten().next().iter().flat_map(NodeSet::iter).filter(all)).expect("a subset fits")
        })
    }

    /// Returns the number of the latest processed request of `volume`, and its acknowledgement set (D1). The set
    /// includes the peers that it requested, because the other volumes may request them at any time.
    #[must_use]
    pub fn answer(&self, volume: &str, epoch: Epoch, acks: NodeSet) -> (u64, NodeSet) {
        match self.0.get(volume).and_then(|reports| reports.wish).filter(|wish| wish.0 == epoch) {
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
        let mut requests = InSyncRequests::of(["data", "wal"]);
        assert_eq!(requests.wanted(NOW, set(&[1, 2])), None);
        requests.wish("data", NOW, 1, set(&[1, 2, 3]));
        assert_eq!(requests.wanted(NOW, set(&[1, 2])), Some(set(&[1, 2])), "a volume without a request keeps the set");
        requests.wish("wal", NOW, 1, set(&[1, 3]));
        assert_eq!(requests.wanted(NOW, set(&[1, 2])), Some(set(&[1, 3])));
        assert_eq!(requests.wanted(NOW.next(), set(&[1, 2])), None, "requests of another term are ignored");
        requests.gone("wal");
        assert_eq!(requests.wanted(NOW, set(&[1])), Some(set(&[1])), "a detached volume blocks additions");
    }

    #[test]
    fn a_volume_waits_for_requested_peers_until_it_withdraws_them() {
        let mut requests = InSyncRequests::of(["data", "wal"]);
        assert_eq!(requests.answer("data", NOW, set(&[1])), (0, set(&[1])));
        requests.wish("data", NOW, 4, set(&[1, 2]));
        assert_eq!(requests.answer("data", NOW, set(&[1])), (4, set(&[1, 2])));
        assert_eq!(requests.answer("wal", NOW, set(&[1])), (0, set(&[1])));
        requests.wish("data", NOW, 5, set(&[1]));
        assert_eq!(requests.answer("data", NOW, set(&[1, 3])), (5, set(&[1, 3])));
        assert_eq!(requests.answer("data", NOW.next(), set(&[1])), (0, set(&[1])));
    }

    #[test]
    fn the_checkpoint_is_the_minimum_of_all_volumes() {
        let mut requests = InSyncRequests::of(["data", "wal"]);
        let noted = |steps| Noted::at(NOW, steps);
        requests.note("data", NOW, noted(5));
        assert_eq!(requests.noted(NOW), Noted::default(), "one volume has not reported");
        requests.note("wal", NOW, noted(4));
        assert_eq!((requests.noted(NOW), requests.noted(NOW.next())), (noted(4), Noted::default()));
        requests.gone("wal");
        assert_eq!(requests.noted(NOW), Noted::default());
    }

    #[test]
    fn a_node_is_promotable_only_with_all_of_its_replicas() {
        let [none, both] = [false, true].map(|yes| CopyState { born_here: yes, fit: yes });
        let mut requests = InSyncRequests::of(["data", "wal"]);
        assert!(requests.attach("data", both) && !requests.attach("dat", both));
        assert_eq!((requests.data(), requests.unfit()), (none, Some("wal")));
        requests.attach("wal", both);
        assert_eq!((requests.data(), requests.unfit()), (both, None));
        requests.wish("wal", NOW, 1, set(&[1]));
        requests.worth("wal", both);
        assert_eq!(requests.answer("wal", NOW, set(&[2])).0, 1, "a state update keeps the request");
        requests.gone("data");
        assert_eq!(requests.data(), none);
    }
}
