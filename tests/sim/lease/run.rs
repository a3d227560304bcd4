//! One run: a seed, a profile, three phases.

use crate::cluster::{SimEvent, World};
use crate::node::span;
use crate::profile::Profile;
use crate::{faults, invariants};
use hotspare_core::lease::Input;
use hotspare_core::placement::GroupPlacement;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Counters for one or more runs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stats {
    pub runs: u64,
    pub events: u64,
    pub faults: u64,
    pub crashes: u64,
    pub acquisitions: u64,
    pub kills: u64,
    /// Voters that lost their registers and joined again.
    pub rejoined: u64,
    pub voter_changes: u64,
    /// Acknowledged writes. The next fields count in-sync set changes and fence actions.
    pub writes: u64,
    pub sets: u64,
    pub fence_actions: u64,
    pub fsyncs: u64,
    pub answers: u64,
    /// Simulated time, in seconds.
    pub seconds: u64,
}

impl Stats {
    /// Adds another run's figures.
    pub fn add(&mut self, other: &Stats) {
        self.runs += other.runs;
        self.events += other.events;
        self.faults += other.faults;
        self.crashes += other.crashes;
        self.acquisitions += other.acquisitions;
        self.kills += other.kills;
        self.rejoined += other.rejoined;
        self.voter_changes += other.voter_changes;
        self.writes += other.writes;
        self.sets += other.sets;
        self.fence_actions += other.fence_actions;
        self.fsyncs += other.fsyncs;
        self.answers += other.answers;
        self.seconds += other.seconds;
    }
}

impl std::fmt::Display for Stats {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Stats {
            runs,
            events,
            faults,
            crashes,
            acquisitions,
            kills,
            rejoined,
            voter_changes,
            writes,
            sets,
            fence_actions,
            fsyncs,
            seconds,
            ..
        } = self;
        write!(
            f,
            "runs {runs}, failovers {acquisitions}, faults {faults}, crashes {crashes}, kills {kills}, "
        )?;
        write!(
            f,
            "voters replaced {rejoined}, fence actions {fence_actions}, writes {writes}, in-sync sets {sets}, "
        )?;
        write!(
            f,
            "voter changes {voter_changes}, fsyncs {fsyncs}, events {events}, hours {};",
            seconds / 3600
        )
    }
}

/// How a run ended.
pub struct Outcome {
    pub stats: Stats,
    /// The violated invariant, if any.
    pub broken: Option<String>,
    pub trace: Vec<String>,
}

/// Runs `seed`; the same seed and profile always give the same outcome.
#[must_use]
pub fn run(profile: &Profile, seed: u64, trace: bool) -> Outcome {
    if let Some(scenario) = profile.scenario {
        return crate::outcomes::run(scenario, seed, trace);
    }
    let mut world = World::new(profile.clone(), seed, trace);
    let result = catch_unwind(AssertUnwindSafe(|| play(&mut world)));
    let broken = result.err().map(describe_panic);
    world.stats.runs = 1;
    world.stats.seconds = world.now / 1_000_000_000;
    Outcome {
        stats: world.stats,
        broken,
        trace: world.trace.unwrap_or_default(),
    }
}

/// Runs `seed` and returns its protocol steps for `make proof`. Panics if an invariant is violated.
#[must_use]
pub fn record(profile: &Profile, seed: u64) -> Vec<String> {
    let mut world = World::new(profile.clone(), seed, false);
    world.recorder = Some(crate::recorder::Recorder::default());
    play(&mut world);
    world.recorder.expect("set above").lines
}

pub(crate) fn describe_panic(cause: Box<dyn std::any::Any + Send>) -> String {
    let text = cause.downcast_ref::<String>().cloned();
    text.or_else(|| cause.downcast_ref::<&str>().map(ToString::to_string))
        .unwrap_or_else(|| "?".into())
}

fn play(world: &mut World) {
    // Safety: everything goes wrong.
    let calm = span(world.profile.faults_for);
    world.at(calm / 20, SimEvent::Fault);
    if world.profile.changes {
        world.at(calm / 20, SimEvent::Operate);
    }
    let later = if world.profile.data_later {
        world.profile.candidates
    } else {
        0
    };
    for node in 0..later {
        let at = world.rng.below(calm);
        world.at(at, SimEvent::DataComes { node });
    }
    play_until(world, calm);
    // Liveness: nothing goes wrong any more, and it heals.
    world.faults_on = false;
    world.apply(SimEvent::Heal);
    world.log(|| "fault injection stops".into());
    if world.profile.changes {
        await_voter_change(world); // A transfer may still need a holder (C4), which the following steps bring back.
    } else {
        world.restore_voter_lists();
    }
    let calm = world.now;
    if world.profile.uplinks {
        // If all uplinks are in the same state, every node is eligible.
        let there = world.rng.one_in(2);
        for node in 0..world.profile.candidates {
            world.nodes[node].uplink = there;
            (0..world.profile.groups)
                .for_each(|group| world.lease(node, group, crate::faults::impairment(node, there)));
        }
    }
    // Nodes may keep different preference orders, but they agree on placement.
    let nodes = if world.profile.places {
        world.profile.candidates
    } else {
        0
    };
    for node in 0..nodes {
        (0..world.profile.groups)
            .for_each(|group| world.lease(node, group, Input::Place(GroupPlacement::default())));
    }
    for node in 0..world.profile.candidates {
        if world.profile.data && world.nodes[node].run_full {
            world.power_off(node); // reboot it, because it may have the only in-sync replica
        }
        for group in 0..world.profile.groups {
            world.lease(node, group, Input::Pause(false));
            world.nodes[node].parts[group].gate_broken_until = 0;
            let boot = world.nodes[node].boot;
            world.at(
                calm + 12_000_000_000,
                SimEvent::Rejoin { node, group, boot },
            );
            world.at(calm + 12_000_000_000, SimEvent::Resume { node, group });
            // An operator ends the backoff once the last injected service failures have happened.
            world.operator_asks(node, group, None);
            world.at(
                calm + 12_000_000_000,
                SimEvent::OperatorHelps { node, group },
            );
            // And when one that cannot start the role has been given up on (15 s, taken twice at most).
            world.at(
                calm + 34_000_000_000,
                SimEvent::OperatorHelps { node, group },
            );
        }
    }
    let healed = calm + invariants::heals::bound(world);
    play_until(world, healed);
    invariants::heals::check(world);
    assert!(
        !world.profile.changes || world.is_change_finished(),
        "heals: the voter change is stuck"
    );
    invariants::converges::check(world);
    // Calm: routine operations must not cause a failover.
    let before = invariants::stays::holders(world);
    let end = faults::schedule_routine_operations(world, healed);
    play_until(world, end);
    // In a fence pair, a node must fence a powered-off peer in time or release the lease.
    if world.profile.clocks_hold() && !world.profile.fence_votes {
        invariants::stays::check(world, &before);
    }
    invariants::heals::check(world);
    if world.profile.changes {
        world.begin_change();
        await_voter_change(world);
        assert!(
            world.is_change_finished(),
            "heals: a voter change without faults is stuck"
        );
        play_until(world, world.now + span(world.longest_lease()) * 2);
        invariants::stays::check(world, &before);
        invariants::converges::check(world);
    }
}

/// Gives the operator time to finish the current change of the voters.
fn await_voter_change(world: &mut World) {
    let deadline = world.now + invariants::heals::bound(world);
    while !world.is_change_finished() && world.now < deadline {
        play_until(world, world.now + span(world.profile.lease));
    }
}

fn play_until(world: &mut World, end: u64) {
    while let Some(what) = world.advance(end) {
        world.apply(what);
        world.record_state();
        world.stats.events += 1;
        invariants::check(world);
    }
}
