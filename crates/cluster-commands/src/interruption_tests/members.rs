//! Interrupts each membership command before each request that changes a host, and then repeats it.

use super::member_model::{Fault, Origin, WORLD, World, key_in, parse};
use crate::{members, rotate_key, voters};
use hotspare_os::prelude::*;
use hotspare_remote::Hosts;
use hotspare_rollout::distribute::{Rollout, RolloutOptions};
use hotspare_ui::args::Confirmation;
use std::panic::{catch_unwind, resume_unwind};

type Command = fn(&'static dyn Hosts) -> Result<Exit>;

const ADD: Command = |hosts| members::add(hosts, "gamma", hotspare_ui::args::Confirmation::YES);

fn run(world: &mut World, node: &'static str, command: Command) -> Result<Exit> {
    world.steps = 0;
    world.unreachable.clear();
    WORLD.set(world.clone());
    let result = catch_unwind(|| command(Box::leak(Box::new(Origin(node)))));
    *world = WORLD.take();
    result.unwrap_or_else(|cause| {
        if cause.is::<Fault>() {
            Err(failure!(No, "killed"))
        } else {
            resume_unwind(cause)
        }
    })
}

/// Describes what keeps `world` from being a settled cluster of `nodes`. The `excused` hosts need not have left it.
fn leftover(world: &World, nodes: &[&str], excused: &[String]) -> Option<String> {
    let text = &world.hosts["alpha"].active;
    let config = parse(text).unwrap();
    if config.nodes.len() != nodes.len() || config.unfinished_voter_change().is_some() {
        return Some("the change has not been made".into());
    }
    world.hosts.iter().find_map(|(name, host)| {
        let problem = if !nodes.contains(name) {
            (host.runs && !excused.iter().any(|it| it == name)).then_some("has not left")
        } else if [&host.file, &host.active] != [text; 2] {
            Some("has another configuration")
        } else if !host.runs || key_in(text, name).as_ref() != Some(&host.key) {
            Some("does not take part")
        } else {
            host.notes.first().map(|_| "shows an unfinished command")
        };
        Some(format!("{name} {}", problem?))
    })
}

fn interrupt_every_step(initial: &World, command: Command, nodes: &[&str]) -> World {
    let mut problems = Vec::new();
    let mut done = initial.clone();
    for (turn, origin) in ["alpha", "witness"].into_iter().enumerate() {
        done = initial.clone();
        run(&mut done, origin, command).unwrap();
        assert_eq!(leftover(&done, nodes, &[]), None);

        for step in 1..=done.steps {
            // The origins take turns.
            for fault in
                [[Fault::Kill, Fault::Cut], [Fault::Blackout, Fault::Fail]][(step / 2 + turn) % 2]
            {
                let mut world = initial.clone();
                world.fault = Some((step, fault));
                let _ = run(&mut world, origin, command);
                let excused = world.unreachable.clone();
                if leftover(&world, nodes, &excused).is_some() {
                    let result = run(&mut world, origin, command);
                    let problem = result
                        .err()
                        .map(String::from)
                        .or(leftover(&world, nodes, &excused));
                    problems.extend(
                        problem.map(|text| format!("{origin}, {fault:?} at {step}: {text}")),
                    );
                }
            }
        }
    }
    assert!(problems.is_empty(), "{problems:#?}");
    done
}

#[test]
fn add_node_can_be_repeated() {
    interrupt_every_step(&World::new(), ADD, &["alpha", "beta", "witness", "gamma"]);
}

#[test]
fn remove_node_can_be_repeated() {
    let mut world = World::new();
    run(&mut world, "alpha", ADD).unwrap();
    interrupt_every_step(
        &world,
        |hosts| members::remove(hosts, "gamma", hotspare_ui::args::Confirmation::YES),
        &["alpha", "beta", "witness"],
    );
}

#[test]
fn replace_node_can_be_repeated() {
    let mut world = World::new();
    world.reinstall("beta");
    interrupt_every_step(
        &world,
        |hosts| members::replace(hosts, "beta", None, hotspare_ui::args::Confirmation::YES),
        &["alpha", "beta", "witness"],
    );
}

#[test]
fn rotate_key_can_be_repeated() {
    let world = World::new();
    let done = interrupt_every_step(
        &world,
        |hosts| {
            rotate_key::rotate(
                hosts,
                vec!["alpha".into()],
                hotspare_ui::args::Confirmation::YES,
            )
        },
        &["alpha", "beta", "witness"],
    );
    assert_ne!(done.hosts["alpha"].key, world.hosts["alpha"].key);
}

#[test]
fn a_change_of_the_voters_can_be_repeated() {
    const VOTERS: [&str; 3] = ["alpha", "beta", "gamma"];
    let command: Command = |hosts| {
        voters::change(
            hosts,
            &VOTERS.map(String::from),
            Confirmation {
                dry_run: false,
                yes: true,
            },
        )
    };
    interrupt_every_step(&World::new(), command, &VOTERS);
}

#[test]
fn a_lost_node_cannot_distribute_the_configuration() {
    let sync: Command = |hosts| {
        let text = hosts.active_text() + "forced count=1 reason=fire { lost witness; }\n";
        let options = RolloutOptions {
            dry_run: true,
            ..Default::default()
        };
        Rollout::begin(hosts, &parse(&text).unwrap())?.apply(&text, options)
    };
    run(&mut World::new(), "alpha", sync).unwrap();
    let refusal = run(&mut World::new(), "witness", sync).unwrap_err();
    assert!(refusal.to_string().contains("witness was declared lost"));
}
