//! The `hotspare` command-line tool. Failover decisions are made by the daemons, never here.
//!
//! Each command takes its parsed arguments, calls a library and renders the result.

mod commands;
mod consent;

use commands::{
    check, doctor, events, explain, health, install, keygen, push, timeline, volume, what_if,
};
use hotspare_cluster::distribute::RolloutOptions;
use hotspare_cluster::{impact, switchover};
use hotspare_daemon::{print, run};
use hotspare_node::node;
use hotspare_operations::{
    drift, force, maintenance, members, pause, rehearse, rotate_key, setup, storage_maintenance,
    voters,
};
use hotspare_os::prelude::*;
use hotspare_remote::Ssh;
use hotspare_status::{metrics, notify, views};
use hotspare_ui::args::{Args, Command, Explain, VolumeCommand, WhatIf};
use hotspare_unit_jobs::keep;
use std::process::ExitCode;

pub use install::EmbeddedFiles;

/// Runs `hotspare`.
pub fn main(files: EmbeddedFiles) -> ExitCode {
    volume::forward_help();
    let status = run(|args: Args| dispatch(args.command, files));
    hotspare_remote::login::close_all();
    status
}

/// Lets a command that names no group act on the cluster's only service.
fn choose_only_group(command: &mut Command) -> Option<()> {
    let group = match command {
        Command::Switchover { group, .. }
        | Command::Timeline { group, .. }
        | Command::Volume {
            command: Some(VolumeCommand::Add { group, .. }),
            ..
        } => group,
        Command::Rehearse(args) => &mut args.group,
        Command::Drill(args) => &mut args.group,
        Command::WhatIf {
            event: WhatIf::Switchover { group, .. } | WhatIf::Fails { group, .. },
        } => group,
        _ => return None,
    };
    let is_named = std::env::args_os().any(|word| word.to_string_lossy().ends_with(&*group));
    let mut services = node::config()
        .filter(|_| !is_named)?
        .groups
        .into_iter()
        .filter(|it| !it.is_lock());
    *group = services.next().filter(|_| services.next().is_none())?.name;
    Some(())
}

fn dispatch(mut command: Command, files: EmbeddedFiles) -> Result<Exit> {
    consent::check(&command)?;
    choose_only_group(&mut command);
    if matches!(
        command,
        Command::Switchover { .. } | Command::Rehearse(_) | Command::Out { check: false }
    ) {
        hotspare_footprint::monitor::await_copies();
    }

    match command {
        Command::Setup(args) => setup::run(*args),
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
        Command::RotateKey { nodes, yes } => rotate_key::rotate(&Ssh, nodes, yes),
        Command::Voters { nodes, .. } if nodes.is_empty() => voters::show(),
        Command::Voters {
            nodes,
            confirmation,
        } => voters::change(&Ssh, &nodes, confirmation),
        Command::AddNode { node, yes } => members::add(&Ssh, &node, yes),
        Command::RemoveNode { node, yes } => members::remove(&Ssh, &node, yes),
        Command::ReplaceNode {
            node,
            copy_from,
            yes,
        } => members::replace(&Ssh, &node, copy_from.as_deref(), yes),
        Command::Dissolve { yes } => members::dissolve(yes),
        Command::Install { remove } => install::install(files, remove),
        Command::Node { fault } if !fault.is_empty() => hotspare_drill::inject::run(&fault),
        Command::Node { .. } => hotspare_agent::serve(),
        Command::Drill(args) => hotspare_drill::drill(&args),
        Command::Drift(args) => drift::run(args),
        Command::Rehearse(args) => rehearse::run(&args),
        Command::Names { what } => {
            print(node::names(&what));
            Ok(Exit::Done)
        }
        Command::Check { file } => check::check(&file),
        Command::Keygen { out, force } => keygen::keygen(&out, force),
        Command::Status { check: true, .. } => Ok(views::check()),
        Command::Status { watch: true, .. } if node::config().is_some() => views::watch(),
        Command::Status {
            wait: Some(limit),
            json,
            verbose,
            ..
        } => hotspare_status::settled::wait(limit, json, verbose),
        Command::Status { json, verbose, .. } => views::show_status(json, verbose),
        Command::Switchover { group, to } => {
            switchover::warn_of_unhealthy_target(&group, to.as_deref());
            match to {
                Some(to) => switchover::switchover_to(group, to),
                None => switchover::switchover(group, None),
            }
        }
        Command::Apply {
            dry_run: true,
            file,
            ..
        } => impact::predict(&file, hotspare_daemon::admission::Origin::Apply),
        Command::Apply { no_reload, .. } => hotspare_cluster::apply::check_and_apply(!no_reload),
        Command::Force(args) => force::run(&args),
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
        } => storage_maintenance::run(!done, group.as_deref(), confirmation),
        Command::Volume {
            command: Some(command),
            ..
        } => hotspare_operations::volume::run(command),
        Command::Volume { arguments, .. } => Err(volume::forward(&arguments)),
        Command::Pause { pin: true } => pause::pin(),
        Command::Pause { pin: false } => pause::set_paused(true),
        Command::Dismiss => hotspare_cluster::unfinished::dismiss(),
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
        Command::Reconcile { remove } => hotspare_unit_jobs::reconcile::run(remove),
        Command::MigrateState { reload } => hotspare_unit_jobs::migrate::run(reload),
        Command::ControlBus => hotspare_unit_jobs::control_bus::serve(),
        Command::ReadDisk { path, bytes } => {
            hotspare_checks::start::print_head(&path, bytes as usize)
        }
        Command::Converge { group: None } => hotspare_converge::serve(),
        Command::Converge { group: Some(group) } => hotspare_converge::step::run(&group),
        Command::Export { yes } => hotspare_converge::export::run(yes),
        Command::State { arguments } => hotspare_state::run(&arguments),
        Command::Keep => keep::keep(),
        Command::Hostname(command) => hotspare_unit_jobs::hostname::run(command),
        Command::Explain {
            what: Explain::Timing { config },
        } => {
            print(explain::explain(&node::load(&config)?));
            Ok(Exit::Done)
        }
        Command::Events {
            follow,
            group,
            json,
            explain,
        } => events::show(follow, group.as_deref(), json, explain),
    }
}
