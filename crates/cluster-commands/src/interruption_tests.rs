//! Interrupts each command that moves data at each of its steps, and then repeats or abandons it.
//!
//! The plans, their executor and the recoveries are the real ones. The hosts are a model, which checks after every
//! request that at most one node is active and that it has all acknowledged writes.

mod faults;
mod member_model;
mod members;
mod model;

use crate::setup::data::plan_migration;
use crate::setup::rollout::Deployment;
use crate::volume;
use clap::Parser;
use faults::{Fault, Simulation};
use hotspare_config::Group;
use hotspare_daemon::say_error;
use hotspare_daemon::{Exit, Failure};
use hotspare_remote::Facts;
use hotspare_rollout::procedure::Condition;
use hotspare_rollout::volume_config;
use hotspare_ui::args::{Args, Command};
use model::{BACKUP, BYSTANDER, NODES, World};
use std::collections::BTreeSet;
use std::time::Duration;

const SETUP: &str = "setup alpha beta witness --unit app.service";
const SETUP_DATA: &str =
    "setup alpha beta witness --unit app.service --data /srv/data --disk /dev/a";

struct Case {
    /// The commands that lead to the initial state.
    before: &'static [&'static str],
    /// The node on which the command is typed.
    node: &'static str,
    command: &'static str,
    /// Recognises the configuration and the data that the command produces.
    is_result: fn(&Group, &BTreeSet<u64>) -> bool,
    restarts_service: bool,
}

const CHANGE: Case = Case {
    before: &[SETUP_DATA],
    node: "witness",
    command: "",
    is_result: |_, _| true,
    restarts_service: true,
};
const ONLINE: Case = Case {
    restarts_service: false,
    ..CHANGE
};
const CASES: [Case; 10] = [
    Case {
        before: &[],
        command: SETUP,
        ..CHANGE
    },
    Case {
        before: &[],
        command: SETUP_DATA,
        is_result: |group, _| group.has_data(),
        ..CHANGE
    },
    Case {
        before: &[],
        command: "setup alpha beta witness --database db.service",
        ..CHANGE
    },
    Case {
        before: &[SETUP],
        command: "volume add data --data /srv/data --disk /dev/a --align-ids",
        is_result: |group, _| group.has_data(),
        ..CHANGE
    },
    Case {
        command: "volume grow data --size 2G",
        ..ONLINE
    },
    Case {
        node: "alpha",
        command: "volume restore data --from /backup",
        is_result: |_, data| data.contains(&BACKUP),
        ..CHANGE
    },
    Case {
        node: "beta",
        command: "volume restore data --from /backup",
        is_result: |_, data| data.contains(&BACKUP),
        ..CHANGE
    },
    Case {
        command: "volume remove data",
        is_result: |group, _| !group.has_data(),
        ..CHANGE
    },
    Case {
        command: "volume replace-disk data alpha --disk /dev/b",
        is_result: |group, _| group.volumes[0].backings["alpha"].path.ends_with("b"),
        ..ONLINE
    },
    Case {
        command: "volume replace-disk data beta --overwrite",
        ..ONLINE
    },
];

fn parse_command(line: &str) -> Command {
    Args::parse_from(["hotspare"].into_iter().chain(line.split(' '))).command
}

fn run(cluster: &Simulation, me: &str, command: &Command) -> Result<(), Failure> {
    let hosts = cluster.world.borrow().hosts.clone();
    let active = &hosts[me].config.active;
    let plan = match command {
        Command::Volume {
            command: Some(command),
            ..
        } => volume::plan(cluster, active, me, command)?,
        Command::Setup(args) => {
            let hotspare_ui::args::Setup { data, database, .. } = &**args;
            let nodes = include_str!("../../../kdl-examples/volume.kdl")
                .split("group ")
                .next()
                .unwrap();
            let service = database.as_ref().map_or(
                "unit app.service",
                |_| "replica db.service adapter=postgresql first=alpha",
            );
            let mut text =
                format!("{nodes}group default {{\ncandidates alpha beta\n{service}\n}}\n");
            let facts = hosts.iter().map(|(name, host)| {
                let mut facts = Facts {
                    installed: vec!["app.service".into(), "db.service".into()],
                    runs: host.has_daemons,
                    knows_no_primary: cluster.world.borrow().epoch == 0,
                    text: Some(host.config.active.clone()).filter(|text| !text.is_empty()),
                    ..Facts::default()
                };
                facts
                    .running
                    .extend(host.is_standalone.then(|| "app.service".into()));
                (name.clone(), facts)
            });
            let facts = facts.collect();
            let mut migration = None;
            if !data.data.is_empty() {
                text = volume_config::add(&text, "default", "data", data)?;
                migration = Some(plan_migration(cluster, data, &text, "alpha", &facts)?);
            }
            let candidates = vec!["alpha".into(), "beta".into()];
            Deployment {
                text,
                facts,
                candidates,
                closed: Vec::new(),
                database: database.clone(),
                migration,
                adoption: None,
            }
            .plan()
        }
        other => panic!("{other:?}"),
    };
    plan.carry_out(cluster)
}

impl Case {
    fn initial_state(&self) -> Simulation {
        let mut cluster = Simulation::new();
        for line in self.before {
            run(&cluster, "alpha", &parse_command(line)).unwrap();
            cluster.end_command(Duration::ZERO);
        }
        cluster
    }

    /// Checks that the service runs and the bystanders are unchanged. Returns whether the command has taken effect.
    fn check(&self, cluster: &Simulation) -> bool {
        let mut world = cluster.world.borrow_mut();
        world.tick();
        let server = world.server().expect("the service is down");
        for (name, host) in World::new().hosts {
            assert_eq!(
                world.hosts[&name].disks[BYSTANDER], host.disks[BYSTANDER],
                "{name}"
            );
            assert!(
                world.hosts[&name].is_standby || !world.hosts[&name].has_daemons,
                "{name} was left stopped"
            );
        }
        world
            .group(&server)
            .is_some_and(|group| (self.is_result)(&group, &world.acknowledged))
    }

    fn check_finished(&self, cluster: &Simulation) {
        assert!(self.check(cluster), "the command has not taken effect");
        let world = cluster.world.borrow();
        assert!(
            world
                .group(world.holder.as_ref().unwrap())
                .unwrap()
                .volumes
                .is_empty()
                || world.in_sync.len() == 2,
            "a replica is not in sync"
        );
        let texts: BTreeSet<_> = world
            .hosts
            .values()
            .map(|host| &host.config.active)
            .collect();
        assert!(texts.len() == 1, "the configurations differ");
    }
}

#[test]
fn every_command_survives_every_interruption() {
    let mut faults = on_each_node(Fault::Cut);
    faults.extend([Fault::Kill, Fault::Fail, Fault::SwapDisk]);
    interrupt_every_step(&faults);
}

#[test]
fn every_command_survives_every_reboot() {
    interrupt_every_step(&on_each_node(Fault::Reboot));
}

fn on_each_node(fault: fn(&'static str, bool) -> Fault) -> Vec<Fault> {
    NODES
        .into_iter()
        .flat_map(|node| [false, true].map(|after| fault(node, after)))
        .collect()
}

fn interrupt_every_step(faults: &[Fault]) {
    for case in CASES {
        let command = &parse_command(case.command);
        let initial = case.initial_state();
        let undisturbed = initial.clone();
        run(&undisturbed, case.node, command).unwrap();
        case.check_finished(&undisturbed);
        assert!(undisturbed.notes.borrow().is_empty());
        for fault in (0..undisturbed.steps.get())
            .flat_map(|step| faults.iter().map(move |fault| (step, *fault)))
        {
            say_error!("--- {}: {}: {fault:?}", case.node, case.command);
            let mut cluster = initial.clone();
            cluster.fault = Some(fault);
            let result = run(&cluster, case.node, command);
            let mut abandoned = cluster.clone();
            abandoned.end_command(Duration::MAX);
            let has_taken_effect = case.check(&abandoned);
            // Whatever status does not show must be complete or rolled back.
            if has_taken_effect && case.restarts_service && abandoned.notes.borrow().is_empty() {
                case.check_finished(&abandoned);
            }
            cluster.end_command(Duration::ZERO);
            if let Err(failure) = result {
                assert!(
                    !(failure.to_string().contains("was rolled back") && has_taken_effect),
                    "{failure}"
                );
                // These say that nothing was left to do, which is checked below.
                if let Err(failure) = run(&cluster, case.node, command) {
                    let expected = [
                        (Exit::No, "already have restored"),
                        (Exit::Usage, "there is no volume"),
                    ];
                    assert!(
                        expected
                            .iter()
                            .any(|it| it.0 == failure.exit && failure.to_string().contains(it.1)),
                        "{failure:?}"
                    );
                } else {
                    assert!(cluster.notes.borrow().is_empty());
                }
            }
            cluster.end_command(Duration::ZERO);
            case.check_finished(&cluster);
        }
    }
}

#[test]
fn a_change_is_reversed_if_the_service_does_not_start() {
    for case in CASES.iter().filter(|case| case.restarts_service) {
        let mut cluster = case.initial_state();
        cluster.world.get_mut().is_broken = Some(case.is_result);
        let failure = run(&cluster, case.node, &parse_command(case.command)).unwrap_err();
        assert!(
            failure.to_string().contains("was rolled back"),
            "{}: {failure}",
            case.command
        );
        cluster.end_command(Duration::ZERO);
        assert!(!case.check(&cluster), "{}", case.command);
        assert!(cluster.notes.borrow().is_empty(), "{}", case.command);
    }
}

#[test]
fn a_released_lease_that_is_still_reported_is_no_takeover() {
    let cluster = Simulation::new();
    run(&cluster, "alpha", &parse_command(SETUP)).unwrap();
    let is_current = |node: &str| {
        let (node, group) = (node.into(), "default".into());
        Condition::StillCurrent { node, group }.wait(&cluster)
    };

    cluster.world.borrow_mut().stale_holder = Some("beta".into());
    is_current("alpha").unwrap();
    let refusal = is_current("beta").unwrap_err().to_string();
    assert_eq!(refusal, "alpha has become primary in place of beta");
}

#[test]
fn an_interrupted_reversal_is_finished_by_the_command_that_status_shows() {
    for case in CASES
        .iter()
        .filter(|case| case.restarts_service && !case.before.is_empty())
    {
        let command = &parse_command(case.command);
        let mut initial = case.initial_state();
        initial.world.get_mut().is_broken = Some(case.is_result);
        let undisturbed = initial.clone();
        run(&undisturbed, case.node, command).unwrap_err();

        for step in 0..undisturbed.steps.get() {
            for fault in [
                Fault::Kill,
                Fault::Reboot("alpha", false),
                Fault::Reboot("beta", false),
            ] {
                say_error!("--- {}: {}: {step} {fault:?}", case.node, case.command);
                let mut cluster = initial.clone();
                cluster.fault = Some((step, fault));
                run(&cluster, case.node, command).unwrap_err();
                cluster.end_command(Duration::MAX);
                assert!(!cluster.notes.borrow().is_empty());
                if cluster.world.borrow_mut().server().is_none() {
                    let note = cluster.last_note.take();
                    let way_back = note
                        .lines()
                        .find_map(|line| line.split_once(": hotspare volume restore "));
                    let advised = way_back.map_or(case.command.into(), |(_, rest)| {
                        format!("volume restore {rest}")
                    });
                    let result = run(&cluster, case.node, &parse_command(&advised));
                    say_error!("{result:?}");
                    cluster.end_command(Duration::MAX);
                }
                assert!(!case.check(&cluster));
            }
        }
    }
}
