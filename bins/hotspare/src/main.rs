//! The `hotspare` command-line tool. Failover decisions are made by the daemons, never here.
//!
//! `main` parses the arguments and runs one command. The commands that keep running have their own loops.
//!
//! Each layer imports only from the layers below it:
//!
//! ```text
//! commands
//! footprint
//! faults, storage
//! change, state
//! checks, remote
//! local, ui, args
//! ```

#[macro_use]
extern crate hotspare_daemon;

mod args;
mod change;
mod checks;
mod commands;
#[cfg(test)]
mod escaping_tests;
mod faults;
mod footprint;
#[cfg(test)]
mod interruption_tests;
mod local;
mod remote;
mod state;
mod storage;
mod ui;

use args::{Args, Command, Explain, VolumeCommand};
use change::distribute::RolloutOptions;
use change::{apply, edit, impact, switchover};
use commands::{
    check, doctor, drill, events, explain, force, health, install, keep, keygen, maintenance,
    members, metrics, node, notify, pause, push, replace_peer, setup, status, timeline, volume,
    what_if,
};
use hotspare_config::PATH;
use hotspare_daemon::{Exit, print, run};
use local::control::{arbiter_status, call};
use std::path::Path;
use std::process::ExitCode;

fn main() -> ExitCode {
    hotspare_daemon::set_version(env!("HOTSPARE_VERSION"));
    volume::forward_help();
    let status = run(|args: Args| match args.command {
        Command::Setup {
            nodes,
            address,
            interface,
            attach,
            unit,
            database,
            strict,
            witness,
            name,
            group,
            pair,
            data,
            dry_run,
            by_hand,
            outage_budget,
            yes,
        } => {
            let mut options = setup::SetupOptions {
                nodes,
                addresses: address,
                interface,
                attach,
                units: unit,
                outage_budget: outage_budget
                    .as_deref()
                    .map(setup::parse_budget)
                    .transpose()?,
                database,
                strict,
                witnesses: witness,
                name,
                probes: setup::probes::ProbeLine::parse_all(&group)?,
                group: *group,
                pair: *pair,
                data,
                destinations: Default::default(),
            };
            setup::pair::check_count(&options.pair, &options.nodes)?;
            if by_hand {
                Ok(setup::print_manual_steps(&options))
            } else {
                setup::setup(&mut options, dry_run, yes)
            }
        }
        Command::Push {
            dry_run,
            yes,
            force,
        } => push::push(RolloutOptions {
            dry_run,
            yes,
            force,
            ..Default::default()
        }),
        Command::Config(command) => commands::config::run(command),
        Command::RotateKey { nodes, yes } => commands::rotate_key::rotate(nodes, yes),
        Command::Voters { nodes, .. } if nodes.is_empty() => commands::voters::show(),
        Command::Voters {
            nodes,
            confirmation,
        } => commands::voters::change(&nodes, confirmation),
        Command::AddNode { node, yes } => members::add(&node, yes),
        Command::RemoveNode { node, yes } => members::remove(&node, yes),
        Command::ReplaceNode { node, yes } => members::replace(&node, yes),
        Command::Dissolve { yes } => members::dissolve(yes),
        Command::Install { remove } => install::install(remove),
        Command::Node { fault } if !fault.is_empty() => faults::inject::run(&fault),
        Command::Node { .. } => node::serve(),
        Command::Drill(args) => drill::drill(&args),
        Command::Drift(args) => commands::drift::run(args),
        Command::Rehearse(args) => commands::rehearse::run(&args),
        Command::Names { what } => {
            print(local::node::names(&what));
            Ok(Exit::Done)
        }
        Command::Check { file } => check::check(&file),
        Command::Keygen { out, force } => keygen::keygen(&out, force),
        Command::Status { check: true, .. } => Ok(status::check()),
        Command::Status { watch: true, .. } if local::node::config().is_some() => status::watch(),
        Command::Status { json, verbose, .. } => status::show_status(json, verbose),
        Command::Switchover {
            group,
            to: Some(to),
        } => switchover::switchover_to(group, to),
        Command::Switchover { group, to: None } => switchover::switchover(group, None),
        Command::Apply {
            dry_run: true,
            file,
        } => impact::predict(&file, call),
        Command::Apply { .. } => {
            // These checks are not part of `apply`, because they must not interrupt `force`.
            let config = hotspare_config::load(Path::new(PATH))?;
            checks::locations::ensure_safe(&config)?;
            change::reversal::check_local(&config)?;
            change::regrouping::check_local(&config)?;
            change::safeguards::check_local(&config)?;
            impact::check_stage(&config)?;
            checks::ensure_gateable(&config, local::active::running_config().as_ref())?;
            impact::check_volume_ports(Path::new(PATH))?;
            // Record the revisions before and after. A failure to do so must not prevent the change.
            let _ = local::revisions::ConfigState::read();
            apply::apply(call).inspect(|_| drop(local::revisions::ConfigState::read()))
        }
        Command::Force {
            takeover_from: Some(name),
            reason,
            yes,
            ..
        } => force::take_over(
            &name,
            &edit::plain(reason.as_deref().unwrap_or_default()),
            yes,
        ),
        Command::Force {
            back: Some(name), ..
        } => force::rejoin(&name, call),
        Command::Force { vote: true, .. } => force::restore_vote(&arbiter_status()?, call),
        Command::Force {
            volume: Some(name),
            reason,
            ..
        } => force::promote_replica(
            &name,
            &edit::plain(reason.as_deref().unwrap_or_default()),
            call,
        ),
        Command::Force {
            replica: Some(group),
            reason,
            ..
        } => force::promote_replica_unit(
            &group,
            &edit::plain(reason.as_deref().unwrap_or_default()),
            call,
        ),
        Command::Force { lost, reason, .. } => force::declare_lost(
            &lost,
            &edit::plain(reason.as_deref().unwrap_or_default()),
            call,
        ),
        Command::ReplacePeer {
            volume,
            old,
            new,
            yes,
        } => replace_peer::replace(&volume, &old, &new, yes),
        Command::Doctor {
            config,
            json,
            start,
        } => doctor::run(&config, json, start),
        Command::Health { json, every } => health::health(json, every),
        Command::Volume {
            command:
                Some(VolumeCommand::Repair {
                    group,
                    done,
                    confirmation,
                }),
            ..
        } => commands::storage_maintenance::run(!done, group.as_deref(), confirmation),
        Command::Volume {
            command: Some(command),
            ..
        } => volume::run(command),
        Command::Volume { arguments, .. } => Err(volume::forward(&arguments)),
        Command::Pause { pin: true } => pause::pin(),
        Command::Pause { pin: false } => pause::set_paused(true),
        Command::Resume => pause::set_paused(false),
        Command::Out { check: true } => maintenance::check_quorum(),
        Command::Out { check: false } => maintenance::enter(),
        Command::Back => maintenance::leave(),
        Command::Metrics { http } => metrics::metrics(http),
        Command::Notify(args) => notify::notify(&args),
        Command::Timeline {
            group,
            list: true,
            json,
            ..
        } => timeline::list(&group, json),
        Command::Timeline {
            group,
            epoch,
            json,
            html,
            ..
        } => timeline::show(&group, epoch, json, html.as_deref()),
        Command::WhatIf { event } => what_if::what_if(&event),
        Command::Maintenance { mode, group } => {
            commands::storage_maintenance::run_by_former_name(mode == "on", group.as_deref())
        }
        Command::Reconcile { remove } => commands::reconcile::run(remove),
        Command::ControlBus => commands::control_bus::serve(),
        Command::Keep => keep::keep(),
        Command::Hostname(command) => commands::hostname::run(command),
        Command::Explain {
            what: Explain::Timing { config },
        } => {
            print(explain::explain(&local::node::load(&config)?));
            Ok(Exit::Done)
        }
        Command::Events {
            follow,
            group,
            json,
            explain,
        } => events::show(follow, group.as_deref(), json, explain),
    });
    remote::login::close_all();
    status
}
