//! Fault injection.

use crate::disk::Disk;
use crate::world::{MS, SimEvent, World};
use hotspare_volume::{Input, layout};

/// Injects one fault and schedules the next.
pub fn inject(world: &mut World) {
    if !world.faults_on {
        return;
    }
    let next = world.now + world.rng.below(world.profile.fault_every_ms * MS) + 1;
    world.at(next, SimEvent::Fault);
    if world.profile.cut_short || (world.profile.grows && world.rng.one_in(3)) {
        (0..world.profile.nodes).for_each(|node| world.handle(node, Input::Grow));
    }
    if world.profile.cut_short {
        flap_connection(world);
    }
    let nodes = world.profile.nodes as u64;
    let some = |world: &mut World| usize::try_from(world.rng.below(nodes)).expect("small");
    let node = some(world);
    if world.profile.restores.is_some() && world.rng.one_in(3) {
        return restore(world, node);
    }
    if world.profile.crashes && world.rng.one_in(2) {
        world.crash(node, false);
        let back = world.now + world.rng.below(20 * MS);
        return world.at(back, SimEvent::PowerOn { node });
    }
    match world.rng.below(25) {
        24 => {
            let span = world.rng.below(700 * MS);
            world.nodes[node].disk_hangs_until = world.now + span;
            world.log(|| format!("node {node}: its disk hangs"));
        }
        20.. => world.handle(node, Input::Verify), // not a fault, and it must find no mismatch
        0..6 => fall(world, node, true),
        6..9 if world.profile.upgrades => {
            world.log(|| format!("node {node}: its daemon is stopping"));
            world.nodes[node].ends.get_or_insert(world.now);
            world.handle(node, Input::Quiesce);
        }
        6..9 => fall(world, node, false),
        9 => (0..world.profile.nodes).for_each(|node| fall(world, node, true)), // the whole site
        10..14 => {
            let other = some(world);
            if other != node {
                world.stats.cuts += 1;
                let span = [3, 20, 800][some_of_three(world)] * MS;
                let span = world.rng.below(span);
                world.log(|| format!("nodes {node} and {other} are partitioned"));
                if world.rng.one_in(2) {
                    world.nodes[node].slow_disk_until = world.now + 200 * MS;
                }
                world.cut(node, other, span);
            }
        }
        14 => {
            let span = world.rng.below(400 * MS);
            // Never shorten a stall, because that would reorder the deferred events.
            let until = world.nodes[node].stalled_until.max(world.now + span);
            world.nodes[node].stalled_until = until;
            world.log(|| format!("node {node} is paused"));
        }
        15 | 19 => {
            let span = world.rng.below(500 * MS);
            world.nodes[node].slow_disk_until = world.now + span;
        }
        16 => {
            let (boot, span) = (world.nodes[node].boot, world.rng.below(100 * MS));
            world.at(
                world.now,
                SimEvent::Hold {
                    node,
                    boot,
                    on: true,
                },
            );
            world.at(
                world.now + span,
                SimEvent::Hold {
                    node,
                    boot,
                    on: false,
                },
            );
        }
        17 => {
            if let Some(epoch) = world.nodes[node].client.map(|client| client.epoch) {
                let boot = world.nodes[node].boot;
                world.at(world.now, SimEvent::Depose { node, boot, epoch });
            }
        }
        18 if world.profile.rot && world.nodes[node].volume.is_none() => {
            let mut rng = world.rng.clone();
            world.nodes[node].disk.rot(&mut rng);
            world.rng = rng;
        }
        _ => {}
    }
}

/// Breaks a connection briefly, so that slow writes from the old session complete during the new one.
fn flap_connection(world: &mut World) {
    let nodes = world.profile.nodes;
    let one = usize::try_from(world.rng.below(nodes as u64)).expect("small");
    let other = (one + 1) % nodes;
    for node in [one, other] {
        world.nodes[node].slow_disk_until =
            world.nodes[node].slow_disk_until.max(world.now + 50 * MS);
    }
    let (at, span) = (
        world.now + world.rng.below(10 * MS),
        world.rng.below(2 * MS),
    );
    world.at(at, SimEvent::LinkDown { one, other, span });
}

fn some_of_three(world: &mut World) -> usize {
    usize::try_from(world.rng.below(3)).expect("small")
}

/// Stops an engine once it is idle or its shutdown times out.
pub fn end(world: &mut World, node: usize) {
    let this = &world.nodes[node];
    let (Some(since), Some(volume)) = (this.ends, &this.volume) else {
        return;
    };
    let rests = volume.is_quiesced();
    if rests || world.now - since > 100 * MS {
        world.stats.rested += u64::from(rests);
        fall(world, node, false);
    }
}

/// The number of snapshots kept for each disk.
const PAST: usize = 12;

/// Takes a snapshot of a disk occasionally.
pub fn snapshot(world: &mut World, node: usize) {
    if world.profile.restores.is_some() && world.rng.one_in(8) {
        let (now, this) = (world.now, &mut world.nodes[node]);
        let born = layout::read_superblocks(&this.disk.meta)
            .is_ok_and(|(_, content)| content.generation != 0);
        if !this.restored && born {
            this.past.push_back((now, this.disk.clone()));
            this.past.truncate(PAST + 1);
        }
        if this.past.len() > PAST {
            let which = usize::try_from(world.rng.below(PAST as u64)).expect("small");
            this.past.remove(which);
        }
    }
}

/// The machine is off, and its disk returns to an earlier state; the others are on, or off as well for a while.
fn restore(world: &mut World, node: usize) {
    // Restoring the only current replica would lose data by design.
    let keeps = |other: &usize| {
        *other != node && !world.nodes[*other].restored && world.stays_in_sync(*other)
    };
    if world.record.epoch.0 == 0 || !(0..world.profile.nodes).any(|other| keeps(&other)) {
        return;
    }
    let role = if world.nodes[node].client.is_some() {
        "the primary"
    } else {
        "a standby"
    };
    let others_off = world.rng.one_in(2);
    fall(world, node, true);
    if others_off {
        (0..world.profile.nodes)
            .filter(|other| *other != node)
            .for_each(|other| fall(world, other, true));
    }
    let now = world.now;
    let part = if world.profile.apart {
        world.rng.below(3)
    } else {
        0
    };
    let (flushed, age) = (world.flushed_at, world.profile.restores.unwrap_or(0) * MS);
    world.nodes[node]
        .past
        .retain(|(at, _)| *at > flushed || at + age <= flushed);
    if part == 1 {
        // A restore is undetectable if all later writes went to frequently rewritten blocks.
        let this = &mut world.nodes[node];
        let samples = this.disk.samples(&world.shape, crate::world::VOLUME);
        let shows = |disk: &Disk| {
            samples
                .iter()
                .any(|(_, one)| disk.digest(one.range)[..4] != one.sum.to_be_bytes())
        };
        this.past.retain(|(_, disk)| shows(disk));
    }
    let pictures = world.nodes[node].past.len() as u64;
    if pictures == 0 {
        return;
    }
    let which = usize::try_from(world.rng.below(pictures)).expect("small");
    // An image is undetectable if its metadata is as recent as the last that a peer has heard of.
    let replicated = world.nodes[node].replicated_at;
    let in_use = world.nodes[node].past[which].0 + age <= replicated && world.rng.one_in(3);
    let from = if in_use {
        usize::try_from(world.rng.below(which as u64 + 1)).expect("small")
    } else {
        which
    };
    let this = &mut world.nodes[node];
    let (data_at, data) = this.past[from].clone();
    let (then, past) = this.past[which].clone();
    this.past.retain(|(at, _)| *at <= then);
    let now_there = this.disk.clone();
    match part {
        0 => this.disk.restore(&data, &past),
        1 => this.disk.restore(&past, &now_there),
        _ => this.disk.restore(&now_there, &past),
    }
    this.restored = true;
    world.ledger.lost_power(node, now);
    world.stats.restores += 1;
    world.log(|| {
        let others = if others_off { "off" } else { "on" };
        let what = ["its disk", "its disk without the metadata", "its metadata"]
            [usize::try_from(part).expect("three")];
        format!(
            "node {node}, {role}, others {others}: {what} is restored to its state of {} ms ago (data: {} ms)",
            (now - then) / MS,
            (now - data_at) / MS
        )
    });
}

fn fall(world: &mut World, node: usize, power: bool) {
    world.crash(node, power);
    let longest = if world.rng.one_in(3) {
        2000 * MS
    } else {
        150 * MS
    };
    let back = world.now + world.rng.below(longest);
    world.at(back, SimEvent::PowerOn { node });
}
