//! A simulator that judges only outcomes, so that it can notice a rule that is missing.
//!
//! It runs the production voter, its start-up and the lease client without a model of systemd. Every run draws its own
//! mix of faults, which follow protocol messages and can hit one kind of message. An operator acts in between. At the
//! end a minority fails permanently, and no operator intervenes.

mod address_pair;
mod client;
mod edits;
mod faults;
mod network;
mod operator;
mod oracles;
mod pin;
mod quorum_disk;
mod resources;
mod solo;
mod voter;
mod world;

use crate::run::{Outcome, describe_panic};
use std::panic::{AssertUnwindSafe, catch_unwind};
use world::World;

/// The shape of a cluster and what its operator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    ThreeVoters,
    FiveVoters,
    FencePair,
    VoterChange,
    Lock,
    Force,
    RestoredWitness,
    ClonedMachine,
    GroupAddedAgain,
    Regrouping,
    CandidateChange,
    VolumeRemoval,
    QuorumDisk,
    DiskRegrouping,
    Pin,
    ManualPair,
    AddressPair,
}

impl Scenario {
    /// Every scenario with its name on the command line.
    pub const ALL: [(Scenario, &str); 17] = [
        (Scenario::ThreeVoters, "outcomes-three"),
        (Scenario::FiveVoters, "outcomes-five"),
        (Scenario::FencePair, "outcomes-pair"),
        (Scenario::VoterChange, "outcomes-change"),
        (Scenario::Lock, "outcomes-lock"),
        (Scenario::Force, "outcomes-force"),
        (Scenario::RestoredWitness, "outcomes-restore"),
        (Scenario::ClonedMachine, "outcomes-clone"),
        (Scenario::GroupAddedAgain, "outcomes-readd"),
        (Scenario::Regrouping, "outcomes-regroup"),
        (Scenario::CandidateChange, "outcomes-candidates"),
        (Scenario::VolumeRemoval, "outcomes-volume"),
        (Scenario::QuorumDisk, "outcomes-disk"),
        (Scenario::DiskRegrouping, "outcomes-disk-regroup"),
        (Scenario::Pin, "outcomes-pin"),
        (Scenario::ManualPair, "outcomes-manual"),
        (Scenario::AddressPair, "outcomes-address"),
    ];

    fn has_disk(self) -> bool {
        matches!(self, Scenario::QuorumDisk | Scenario::DiskRegrouping)
    }

    fn is_edited(self) -> bool {
        self.has_two_groups() || matches!(self, Scenario::CandidateChange | Scenario::VolumeRemoval)
    }

    fn has_two_groups(self) -> bool {
        matches!(self, Scenario::Regrouping | Scenario::DiskRegrouping)
    }
}

/// Runs `seed`. The same seed and scenario always give the same outcome.
#[must_use]
pub fn run(scenario: Scenario, seed: u64, trace: bool) -> Outcome {
    let mut world = World::new(scenario, seed, trace);
    let result = catch_unwind(AssertUnwindSafe(|| world.play()));
    world.stats.runs = 1;
    world.stats.seconds = world.now / 1_000_000_000;
    Outcome {
        stats: world.stats,
        broken: result.err().map(describe_panic),
        trace: world.trace.unwrap_or_default(),
    }
}
