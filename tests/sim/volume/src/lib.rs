//! Runs the production code of `crates/volume` in virtual time, with simulated disks, links, voters and a client. A
//! seed replays a run exactly.
//!
//! The voters are modelled by [`record`]. Several nodes can consider themselves primary at once, and none of the
//! [`invariants`] relies on a clock.
#![forbid(unsafe_code)]

pub mod disk;
mod event;
pub mod faults;
pub mod invariants;
mod links;
pub mod node;
pub mod profile;
pub mod record;
mod socket;
pub mod stats;
pub mod user;
pub mod world;

use profile::Profile;
use stats::Stats;
use std::panic::{AssertUnwindSafe, catch_unwind};
use world::{MS, SimEvent, World};

/// How long a run then has to heal.
const HEAL_FOR: u64 = 10_000 * MS;

pub struct Outcome {
    pub stats: Stats,
    pub broken: Option<String>,
    pub trace: Vec<String>,
}

/// Runs `seed`; the same seed and profile always give the same outcome.
pub fn run(profile: &Profile, seed: u64, trace: bool) -> Outcome {
    let mut world = World::new(profile.clone(), seed, trace);
    let result = catch_unwind(AssertUnwindSafe(|| {
        world.at(700 * MS, SimEvent::Fault);
        world.play(profile.faults_for_ms * MS);
        heal(&mut world);
    }));
    let broken = result.err().map(|cause| {
        let text = cause.downcast_ref::<String>().cloned();
        text.or_else(|| cause.downcast_ref::<&str>().map(ToString::to_string))
            .unwrap_or_else(|| "?".into())
    });
    world.stats.runs = 1;
    world.stats.seconds = world.now / (1000 * MS);
    Outcome {
        stats: world.stats,
        broken,
        trace: world.trace.unwrap_or_default(),
    }
}

fn heal(world: &mut World) {
    world.faults_on = false;
    world.log(|| "the faults end".into());
    for node in 0..world.profile.nodes {
        world.nodes[node].slow_disk_until = 0;
        let boot = world.nodes[node].boot;
        world.at(
            world.now,
            SimEvent::Hold {
                node,
                boot,
                on: false,
            },
        );
        world.at(world.now, SimEvent::PowerOn { node });
    }
    let end = world.profile.faults_for_ms * MS + HEAL_FOR;
    world.play(end);
    world.nodes.iter_mut().for_each(|node| node.quiet = true);
    world.play(end + 500 * MS);
    invariants::heals(world);
}
