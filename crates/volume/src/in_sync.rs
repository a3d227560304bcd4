//! Combines the in-sync set requests of a group's volumes in the lease client. A node is in sync only if it has the
//! acknowledged writes of every volume (D0).
//!
//! Requests are numbered. A volume keeps waiting for each peer that it requested until it learns that a later request
//! was processed ([`crate::Input::AckSet`]). The combined set thus never contains a node that some volume does not wait
//! for, regardless of delays between the daemons.

use crate::fault::{VolumeFault, is_disabled};
use hotspare_core::lease::ReplicaState;
use hotspare_core::{Checkpoint, Epoch, NodeSet};
use std::collections::BTreeMap;

/// The latest reports from one volume's daemon.
#[derive(Clone, Debug)]
struct VolumeReports {
    data: ReplicaState,
    /// The epoch, number and set of the latest request.
    set_request: Option<(Epoch, u64, NodeSet)>,
    /// The latest checkpoint and its epoch.
    noted: Option<(Epoch, Checkpoint)>,
}

/// A volume without a running daemon, which cannot be promoted.
const DETACHED: VolumeReports = VolumeReports {
    data: ReplicaState {
        is_initial: false,
        promotable: false,
    },
    set_request: None,
    noted: None,
};

/// The requests of a group's volumes, by volume name.
#[derive(Clone, Debug)]
pub struct InSyncRequests(BTreeMap<String, VolumeReports>);

impl InSyncRequests {
    /// Starts with no daemon attached to any of `volumes`.
    #[must_use]
    pub fn new<'a>(volumes: impl IntoIterator<Item = &'a str>) -> InSyncRequests {
        InSyncRequests(
            volumes
                .into_iter()
                .map(|name| (name.to_owned(), DETACHED))
                .collect(),
        )
    }

    /// Attaches a new daemon for `volume`. Until its first request, the volume keeps the current set. Returns false for
    /// an unknown volume.
    pub fn attach(&mut self, volume: &str, data: ReplicaState) -> bool {
        self.0
            .get_mut(volume)
            .map(|reports| *reports = VolumeReports { data, ..DETACHED })
            .is_some()
    }

    /// Updates the replica state of an attached volume. Returns false for an unknown volume.
    pub fn update_state(&mut self, volume: &str, data: ReplicaState) -> bool {
        self.0
            .get_mut(volume)
            .map(|reports| reports.data = data)
            .is_some()
    }

    /// Detaches the daemon of `volume`.
    pub fn detach(&mut self, volume: &str) {
        self.attach(volume, DETACHED.data);
    }

    /// Records a request. `number` increases with each one.
    pub fn request(&mut self, volume: &str, epoch: Epoch, number: u64, set: NodeSet) {
        if let Some(reports) = self.0.get_mut(volume) {
            reports.set_request = Some((epoch, number, set));
        }
    }

    /// Records the checkpoint that all in-sync replicas of `volume` have reached.
    pub fn record_checkpoint(&mut self, volume: &str, epoch: Epoch, noted: Checkpoint) {
        if let Some(reports) = self.0.get_mut(volume) {
            reports.noted = Some((epoch, noted));
        }
    }

    /// Returns the checkpoint that all volumes have reached in `epoch`, or the default if one has not reported.
    #[must_use]
    pub fn checkpoint(&self, epoch: Epoch) -> Checkpoint {
        let noted = |reports: &VolumeReports| {
            reports
                .noted
                .filter(|noted| noted.0 == epoch)
                .map_or(Checkpoint::default(), |(_, noted)| noted)
        };
        self.0.values().map(noted).min().unwrap_or_default()
    }

    /// Returns the combined state of the local replicas. A node is promoted with all of them or with none.
    #[must_use]
    pub fn data(&self) -> ReplicaState {
        ReplicaState {
            is_initial: self.0.values().all(|reports| reports.data.is_initial),
            promotable: self.0.values().all(|reports| reports.data.promotable),
        }
    }

    /// Returns the first volume, by name, whose local replica cannot be promoted.
    #[must_use]
    pub fn first_unpromotable(&self) -> Option<&str> {
        self.0
            .iter()
            .find(|(_, reports)| !reports.data.promotable)
            .map(|(name, _)| name.as_str())
    }

    /// Returns the set to request in `epoch`, given the voters' `chosen` set, or `None` if no volume has made a
    /// request.
    #[must_use]
    pub fn wanted(&self, epoch: Epoch, chosen: NodeSet) -> Option<NodeSet> {
        let requests = || {
            self.0.values().map(|reports| {
                reports
                    .set_request
                    .filter(|set_request| set_request.0 == epoch)
                    .map(|(_, _, set)| set)
            })
        };
        if is_disabled(VolumeFault::OneRequestIsEnough) {
            return requests().flatten().reduce(|all, set| all.union(&set));
        }
        requests()
            .any(|set_request| set_request.is_some())
            .then(|| {
                let all = |node: &_| {
                    requests().all(|set_request| set_request.unwrap_or(chosen).contains(*node))
                };
                NodeSet::from_nodes(
                    requests()
                        .flatten()
                        .next()
                        .iter()
                        .flat_map(NodeSet::iter)
                        .filter(all),
                )
                .expect("a subset fits")
            })
    }

    /// Returns the number of the latest processed request of `volume`, and its acknowledgement set (D1). The set
    /// includes the peers that it requested, because the other volumes may request them at any time.
    #[must_use]
    pub fn answer(&self, volume: &str, epoch: Epoch, acks: NodeSet) -> (u64, NodeSet) {
        match self
            .0
            .get(volume)
            .and_then(|reports| reports.set_request)
            .filter(|set_request| set_request.0 == epoch)
        {
            Some((_, number, _)) if is_disabled(VolumeFault::OwnRequestForgotten) => (number, acks),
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
        NodeSet::from_nodes(nodes.iter().copied().map(NodeId)).unwrap()
    }

    #[test]
    fn a_node_is_in_sync_when_all_volumes_request_it() {
        let mut requests = InSyncRequests::new(["data", "wal"]);
        assert_eq!(requests.wanted(NOW, set(&[1, 2])), None);
        requests.request("data", NOW, 1, set(&[1, 2, 3]));
        assert_eq!(
            requests.wanted(NOW, set(&[1, 2])),
            Some(set(&[1, 2])),
            "a volume without a request keeps the set"
        );
        requests.request("wal", NOW, 1, set(&[1, 3]));
        assert_eq!(requests.wanted(NOW, set(&[1, 2])), Some(set(&[1, 3])));
        assert_eq!(
            requests.wanted(NOW.next(), set(&[1, 2])),
            None,
            "requests of another term are ignored"
        );
        requests.detach("wal");
        assert_eq!(
            requests.wanted(NOW, set(&[1])),
            Some(set(&[1])),
            "a detached volume blocks additions"
        );
    }

    #[test]
    fn a_volume_waits_for_requested_peers_until_it_withdraws_them() {
        let mut requests = InSyncRequests::new(["data", "wal"]);
        assert_eq!(requests.answer("data", NOW, set(&[1])), (0, set(&[1])));
        requests.request("data", NOW, 4, set(&[1, 2]));
        assert_eq!(requests.answer("data", NOW, set(&[1])), (4, set(&[1, 2])));
        assert_eq!(requests.answer("wal", NOW, set(&[1])), (0, set(&[1])));
        requests.request("data", NOW, 5, set(&[1]));
        assert_eq!(
            requests.answer("data", NOW, set(&[1, 3])),
            (5, set(&[1, 3]))
        );
        assert_eq!(
            requests.answer("data", NOW.next(), set(&[1])),
            (0, set(&[1]))
        );
    }

    #[test]
    fn the_checkpoint_is_the_minimum_of_all_volumes() {
        let mut requests = InSyncRequests::new(["data", "wal"]);
        let noted = |steps| Checkpoint::at(NOW, steps);
        requests.record_checkpoint("data", NOW, noted(5));
        assert_eq!(
            requests.checkpoint(NOW),
            Checkpoint::default(),
            "one volume has not reported"
        );
        requests.record_checkpoint("wal", NOW, noted(4));
        assert_eq!(
            (requests.checkpoint(NOW), requests.checkpoint(NOW.next())),
            (noted(4), Checkpoint::default())
        );
        requests.detach("wal");
        assert_eq!(requests.checkpoint(NOW), Checkpoint::default());
    }

    #[test]
    fn a_node_is_promotable_only_with_all_of_its_replicas() {
        let [none, both] = [false, true].map(|yes| ReplicaState {
            is_initial: yes,
            promotable: yes,
        });
        let mut requests = InSyncRequests::new(["data", "wal"]);
        assert!(requests.attach("data", both) && !requests.attach("dat", both));
        assert_eq!(
            (requests.data(), requests.first_unpromotable()),
            (none, Some("wal"))
        );
        requests.attach("wal", both);
        assert_eq!(
            (requests.data(), requests.first_unpromotable()),
            (both, None)
        );
        requests.request("wal", NOW, 1, set(&[1]));
        requests.update_state("wal", both);
        assert_eq!(
            requests.answer("wal", NOW, set(&[2])).0,
            1,
            "a state update keeps the request"
        );
        requests.detach("data");
        assert_eq!(requests.data(), none);
    }
}
