//! Models a replica unit and the service that manages it (U1 to U7), on the log of `data`. Unlike a volume, the unit
//! knows nothing about leases: once promoted, it acknowledges writes until it is killed. A stamp is a log length.

use crate::cluster::{World, id};
use crate::invariants::no_acked_write_lost;
use crate::node::span;
use crate::seeded::{ModelFault, is_seeded};
use hotspare_core::lease::{Input, ReplicaState};
use hotspare_core::{Checkpoint, NodeSet};

#[derive(Clone, Debug, Default)]
pub struct ReplicaUnit {
    /// The epoch in which it was promoted, while it is writable.
    pub writable: Option<u64>,
    /// Its log was rolled back and has not been replaced since.
    pub restored: bool,
    /// The nodes that must have a write before it is acknowledged, including this one.
    awaited: NodeSet,
    /// Those of them that are recorded.
    recorded: NodeSet,
    stage: Stage,
}

/// What the managing service is doing.
#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    /// Recording this node alone.
    #[default]
    Starting,
    Steady,
    /// Waiting until `set` has stored the stamp.
    Stamping {
        set: NodeSet,
        stamp: usize,
    },
    /// Recording a set, after which writes wait for exactly these nodes.
    Recording {
        set: NodeSet,
        stamp: usize,
    },
}

impl ReplicaUnit {
    pub fn ack_set(&self) -> Option<NodeSet> {
        self.writable.map(|_| self.awaited)
    }

    /// U1: every start is read-only.
    pub fn restart(&mut self) {
        self.stage = Stage::Starting;
        self.writable
            .take_if(|_| !is_seeded(ModelFault::StartsWritable));
    }

    /// U2: the unit dies with the group's slice.
    pub fn kill(&mut self) {
        self.stage = Stage::Starting;
        self.writable
            .take_if(|_| !is_seeded(ModelFault::ReplicaOutlivesGate));
    }
}

impl World {
    /// Sometimes restores a booting standby from a snapshot that is older than the recorded stamp.
    pub fn maybe_restore(&mut self, node: usize, group: usize) {
        let Some(newest) = self.ledger[group]
            .newest()
            .filter(|_| self.profile.replica_unit)
        else {
            return;
        };
        let stamp = newest.copies.noted().to_bits();
        let only_one = self.nodes.iter().all(|other| {
            other
                .parts
                .get(group)
                .is_none_or(|part| !part.unit.restored)
        });
        if self.faults_on
            && stamp > 0
            && newest.holder != id(node)
            && only_one
            && self.rng.one_in(3)
        {
            let length = usize::try_from(self.rng.below(stamp)).expect("a log length");
            self.log(|| format!("node {node}.{group}: restored to {length} writes"));
            let part = &mut self.nodes[node].parts[group];
            part.replica.log.truncate(length);
            part.unit.restored = true;
        }
    }

    /// Runs one step of the services that manage the replica unit.
    pub fn manage_replica(&mut self, node: usize, group: usize) {
        let part = &self.nodes[node].parts[group];
        let Some(lease) = part
            .lease
            .as_ref()
            .filter(|_| self.now >= self.nodes[node].stopped_until)
        else {
            return;
        };
        let recorded = lease
            .status()
            .data
            .and_then(|data| data.copies)
            .unwrap_or_default();
        let promotable = part.replica.log.len() as u64 >= recorded.noted().to_bits()
            || is_seeded(ModelFault::StampUnchecked);
        let settled = lease.is_settled();
        let is_initial = node == group % self.profile.candidates;
        self.lease(
            node,
            group,
            Input::Data(ReplicaState {
                is_initial,
                promotable,
            }),
        );
        let part = &self.nodes[node].parts[group];
        let term = part.page.filter(|page| {
            part.gate
                .is_some_and(|gate| gate.incarnation_id == page.value.incarnation)
        });
        let Some(epoch) = term
            .filter(|_| part.manager.open)
            .map(|page| page.value.epoch.0)
        else {
            return;
        };
        if self.faults_on && self.rng.one_in(12) {
            self.nodes[node].parts[group].unit.stage = Stage::Starting; // the service crashed
        }
        let stage = match self.nodes[node].parts[group].unit.stage {
            Stage::Starting
                if self.nodes[node].parts[group].unit.writable.is_some()
                    || (settled && promotable) =>
            {
                self.promote(node, group, epoch)
            }
            Stage::Starting if settled => return self.lease(node, group, Input::GiveUp),
            Stage::Starting => return,
            Stage::Steady => self.choose_set(node, group),
            Stage::Stamping { set, stamp } => self.await_stamp(node, group, set, stamp),
            recording @ Stage::Recording { set, stamp } => {
                if self.record(node, group, set, stamp) {
                    let unit = &mut self.nodes[node].parts[group].unit;
                    (unit.awaited, unit.recorded) = (set, set);
                    self.choose_set(node, group)
                } else {
                    recording
                }
            }
        };
        self.nodes[node].parts[group].unit.stage = stage;
    }

    /// Sometimes restarts the managing service just after a proposal, while the voters are deciding on it.
    pub fn maybe_restart_manager(&mut self, node: usize, group: usize) {
        let (part, runs) = (
            &self.nodes[node].parts[group],
            self.now >= self.nodes[node].stopped_until,
        );
        let (Stage::Recording { .. }, Some(epoch)) = (part.unit.stage, part.unit.writable) else {
            return;
        };
        if self.faults_on && runs && part.manager.open && self.rng.one_in(6) {
            self.nodes[node].parts[group].unit.stage = self.promote(node, group, epoch);
        }
    }

    /// Checks a set that was just chosen: its nodes have every acknowledged write, and later writes wait for them.
    pub fn check_recorded(&self, node: usize, group: usize, set: NodeSet) {
        no_acked_write_lost::check_copies(self, group);
        let awaited = self.nodes[node].parts[group].unit.ack_set().unwrap_or(set);
        assert!(
            awaited.union(&set) == awaited,
            "no_acked_write_lost: node {node} records {set:?} and awaits {awaited:?}"
        );
    }

    /// U4: proposes a set and returns whether it is recorded.
    fn record(&mut self, node: usize, group: usize, set: NodeSet, stamp: usize) -> bool {
        self.lease(
            node,
            group,
            Input::Noted(Checkpoint::from_bits(stamp as u64)),
        );
        self.lease(node, group, Input::InSync(set));
        self.nodes[node].parts[group]
            .lease
            .as_ref()
            .is_some_and(|lease| lease.is_settled())
    }

    /// U3: records this node alone, then lets it acknowledge writes alone.
    fn promote(&mut self, node: usize, group: usize, epoch: u64) -> Stage {
        let alone = NodeSet::only(id(node));
        if !self.record(node, group, alone, 0) {
            return Stage::Starting;
        }
        no_acked_write_lost::check_promoted(self, node, group);
        let unit = &mut self.nodes[node].parts[group].unit;
        (unit.writable, unit.awaited, unit.recorded) = (Some(epoch), alone, alone);
        Stage::Steady
    }

    /// Returns the nodes that have answered recently, including this one.
    fn responsive(&self, node: usize, group: usize) -> NodeSet {
        let has = &self.nodes[node].parts[group].writer.has;
        let recent = has
            .iter()
            .filter(|(_, (_, at))| self.now - at < span(self.profile.lease));
        NodeSet::from_nodes(recent.map(|(other, _)| id(*other)).chain([id(node)]))
            .expect("few candidates")
    }

    /// U6: drops a node that has stopped answering. U5: otherwise waits for those that answer, and stamps.
    fn choose_set(&mut self, node: usize, group: usize) -> Stage {
        let responsive = self.responsive(node, group);
        let part = &mut self.nodes[node].parts[group];
        if part
            .unit
            .awaited
            .iter()
            .any(|other| !responsive.contains(other))
        {
            let kept = part
                .unit
                .recorded
                .iter()
                .filter(|other| responsive.contains(*other));
            let kept = NodeSet::from_nodes(kept).expect("a subset");
            if is_seeded(ModelFault::ReleasesBeforeRecord) {
                part.unit.awaited = kept;
            }
            return self.propose(node, group, kept, 0);
        }
        let stamp = part.replica.log.len();
        if !is_seeded(ModelFault::RecordsBeforeWaiting) {
            part.unit.awaited = responsive;
        }
        if is_seeded(ModelFault::RecordsBeforeStamp) {
            return self.propose(node, group, responsive, 0);
        }
        Stage::Stamping {
            set: responsive,
            stamp,
        }
    }

    fn await_stamp(&mut self, node: usize, group: usize, set: NodeSet, stamp: usize) -> Stage {
        let has = &self.nodes[node].parts[group].writer.has;
        let stored = has
            .iter()
            .filter(|(_, (length, _))| *length >= stamp)
            .map(|(other, _)| id(*other));
        let stored = NodeSet::from_nodes(stored.chain([id(node)])).expect("few candidates");
        let responsive = self.responsive(node, group);
        if set.iter().all(|other| stored.contains(other)) {
            let stamp = if self.rng.one_in(2) { stamp } else { 0 }; // a script need not record one
            self.propose(node, group, set, stamp)
        } else if set.iter().all(|other| responsive.contains(other)) {
            Stage::Stamping { set, stamp }
        } else {
            self.choose_set(node, group)
        }
    }

    fn propose(&mut self, node: usize, group: usize, set: NodeSet, stamp: usize) -> Stage {
        self.record(node, group, set, stamp);
        Stage::Recording { set, stamp }
    }
}
