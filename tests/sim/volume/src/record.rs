//! A model of the voters and lease clients, based on the properties that the cluster simulator verifies. At most one
//! value is chosen for each change, and a pending change can be chosen until a newer one is. Several nodes can consider
//! themselves primary indefinitely.

use hotspare_core::{Checkpoint, Epoch, NodeId, NodeSet};

/// The last chosen value.
#[derive(Clone, Copy, Debug)]
pub struct Record {
    pub epoch: Epoch,
    pub holder: NodeId,
    pub set: NodeSet,
    /// The latest checkpoint that all in-sync replicas have.
    pub noted: Checkpoint,
    /// The highest granted ballot.
    ballot: u64,
}

/// A change on its way to the voters.
#[derive(Clone, Copy, Debug)]
pub enum Change {
    Lead,
    Set(NodeSet, Checkpoint),
}

/// The lease client of a node that considers itself primary.
#[derive(Clone, Copy, Debug)]
pub struct Client {
    pub epoch: Epoch,
    chosen: NodeSet,
    wanted: NodeSet,
    /// The recorded checkpoint.
    noted: Checkpoint,
    notes: Checkpoint,
    /// Everything that was proposed since something was known to be chosen.
    possibly_chosen: NodeSet,
    /// Something was proposed, and its fate is not known.
    outcome_unknown: bool,
    /// A change is in flight, since then.
    pub asking: Option<(u64, u64)>,
}

impl Client {
    pub fn new(epoch: Epoch, chosen: NodeSet, noted: Checkpoint) -> Client {
        Client {
            epoch,
            chosen,
            wanted: chosen,
            noted,
            notes: noted,
            possibly_chosen: chosen,
            outcome_unknown: false,
            asking: None,
        }
    }

    pub fn acks(&self) -> NodeSet {
        self.chosen.union(&self.wanted).union(&self.possibly_chosen)
    }

    pub fn chosen(&self) -> NodeSet {
        self.chosen
    }

    pub fn noted(&self) -> Checkpoint {
        self.noted
    }

    /// Requests that a checkpoint be recorded.
    pub fn note(&mut self, noted: Checkpoint) {
        self.notes = self.notes.max(noted);
    }

    pub fn want(&mut self, set: NodeSet) {
        self.wanted = set;
    }

    /// Proposes what is wanted, if that is something new.
    pub fn propose(&mut self, ballot: u64, now: u64) -> Option<(NodeSet, Checkpoint)> {
        let due = self.wanted != self.chosen || self.notes > self.noted || self.outcome_unknown;
        if !due || self.asking.is_some() {
            return None;
        }
        self.asking = Some((ballot, now));
        self.outcome_unknown = true;
        self.possibly_chosen = self.possibly_chosen.union(&self.wanted);
        Some((self.wanted, self.notes))
    }

    /// The change with this ballot was chosen: nothing older can be any more.
    pub fn learn(&mut self, ballot: u64, set: NodeSet, noted: Checkpoint) {
        if self.asking.is_some_and(|(asked, _)| asked == ballot) {
            self.asking = None;
            (self.chosen, self.possibly_chosen, self.outcome_unknown) = (set, set, false);
            self.noted = noted;
        }
    }

    /// Abandons the current proposal with an unknown outcome.
    pub fn give_up(&mut self) {
        self.asking = None;
    }
}

impl Record {
    pub fn born(on: NodeId) -> Record {
        Record {
            epoch: Epoch(0),
            holder: NodeId::default(),
            set: NodeSet::only(on),
            noted: Checkpoint::default(),
            ballot: 0,
        }
    }

    /// A change of `node`, begun under `ballot` when the epoch was `seen`, arrives.
    pub fn change(&mut self, node: NodeId, ballot: u64, seen: Epoch, change: Change) -> bool {
        if ballot < self.ballot || self.epoch != seen {
            return false;
        }
        self.ballot = ballot;
        match change {
            Change::Lead if !self.set.contains(node) => return false, // D5
            Change::Lead => (self.epoch, self.holder) = (seen.next(), node),
            Change::Set(..) if self.holder != node => return false,
            Change::Set(set, noted) => (self.set, self.noted) = (set, noted),
        }
        true
    }
}
