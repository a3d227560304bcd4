//! The `hotspare` command-line tool. Failover decisions are made by the daemons, never here.
//!
//! Each command takes its parsed arguments, calls a library and renders the result.

mod commands;
mod consent;
mod names;
mod relay;

use commands::{
    check, doctor, events, explain, health, install, keygen, push, timeline, volume, what_if,
};
use hotspare_cluster_commands::{
    drift, force, groups, maintenance, members, pause, rehearse, rotate_key, setup,
    storage_maintenance, voters,
};
use hotspare_daemon::{print, run};
use hotspare_local_node::node;
use hotspare_os::prelude::*;
use hotspare_remote::Ssh;
use hotspare_rollout::distribute::RolloutOptions;
use hotspare_rollout::impact;
use hotspare_status::{metrics, notify, views};
use hotspare_ui::args::{Args, Command, Confirmation, Explain, VolumeCommand};
use hotspare_ui::outcome;
use hotspare_unit_jobs::keep;
use std::process::ExitCode;

pub use install::EmbeddedFiles;

/// Runs `hotspare`.
pub fn main(files: EmbeddedFiles) -> ExitCode {
    volume::forward_help();
    let status = run(|args: Args| execute(args, files));
    hotspare_remote::login::close_all();
    status
}

fn execute(Args { mut command, json }: Args, files: EmbeddedFiles) -> Result<Exit> {
    use Command::*;

    let prepared = names::complete(&mut command).and_then(|()| relay::run_elsewhere(&command));
    match &mut command {
        _ if !json => {}
        Status { .. }
        | Health { .. }
        | Doctor { .. }
        | Timeline { .. }
        | Events { .. }
        | Drill(_) => {}
        Volume {
            command: None,
            arguments,
        } => arguments.push("--json".into()),
        Volume {
            command: Some(VolumeCommand::Backup { to: Some(to), .. }),
            ..
        } if to == "-" => {
            fail!(Usage, "--json cannot share standard output with the image")
        }
        Metrics { .. } | Notify(_) => fail!(Usage, "this command has no output in JSON"),
        _ => {
            return outcome::print_as_json(command.is_change(), || {
                prepared.and_then(|()| dispatch(command, files))
            });
        }
    }
    prepared.and_then(|()| dispatch(command, files))
}

fn dispatch(command: Command, files: EmbeddedFiles) -> Result<Exit> {
    consent::check(&command)?;
    if matches!(
        command,
        Command::Switchover { .. } | Command::Rehearse(_) | Command::Out { check: false, .. }
    ) {
        hotspare_footprint::monitor::await_copies();
    }

    match command {
        Command::Setup(args) => setup::run(*args),
        Command::Push {
            confirmation: Confirmation { dry_run, yes },
            force,
        } => push::push(RolloutOptions {
            dry_run,
            yes,
            force,
            ..Default::default()
        }),
        Command::Config(command) => commands::config::run(command),
        Command::RotateKey {
            nodes,
            confirmation,
        } => rotate_key::rotate(&Ssh, nodes, confirmation),
        Command::Voters { nodes, .. } if nodes.is_empty() => voters::show(),
        Command::Voters {
            nodes,
            confirmation,
        } => voters::change(&Ssh, &nodes, confirmation),
        Command::AddNode { node, confirmation } => members::add(&Ssh, &node, confirmation),
        Command::RemoveNode { node, confirmation } => members::remove(&Ssh, &node, confirmation),
        Command::ReplaceNode {
            node,
            copy_from,
            confirmation,
        } => members::replace(&Ssh, &node, copy_from.as_deref(), confirmation),
        Command::Dissolve {
            keep_address,
            confirmation,
        } => members::dissolve(keep_address, confirmation),
        Command::Install {
            remove,
            confirmation,
        } => install::install(files, remove, confirmation),
        Command::Node { fault } if !fault.is_empty() => hotspare_drill::inject::run(&fault),
        Command::Node { .. } => hotspare_remote_server::serve(),
        Command::Drill(args) => hotspare_drill::drill(&args),
        Command::Drift(args) => drift::run(args),
        Command::Rehearse(args) => rehearse::run(&args),
        Command::Names { what } => {
            print(node::names(&what));
            Ok(Exit::Done)
        }
        Command::Check { file } => check::check(&file),
        Command::Keygen {
            out,
            force,
            confirmation,
        } => keygen::keygen(&out, force, confirmation),
        Command::Status { check: true, .. } => Ok(views::check()),
        Command::Status { watch: true, .. } if node::config().is_some() => views::watch(),
        Command::Status {
            wait: Some(limit),
            json,
            verbose,
            ..
        } => hotspare_status::settled::wait(limit, json, verbose),
        Command::Status { json, verbose, .. } => views::show_status(json, verbose),
        Command::Switchover {
            group,
            to,
            confirmation,
            ..
        } => commands::switchover::run(group, to, confirmation),
        Command::Stop(it) => groups::stop(&it.group, it.confirmation),
        Command::Start(it) => groups::start(&it.group, it.confirmation),
        Command::Restart(it) => groups::restart(&it.group, it.confirmation),
        Command::Apply {
            dry_run: true,
            file,
            ..
        } => impact::predict(&file, hotspare_daemon::admission::Origin::Apply),
        Command::Apply { no_reload, .. } => hotspare_rollout::apply::check_and_apply(!no_reload),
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
                    ..
                }),
            ..
        } => storage_maintenance::run(!done, group.as_deref(), confirmation),
        Command::Volume {
            command: Some(VolumeCommand::List),
            ..
        } => hotspare_status::volumes::list(),
        Command::Volume {
            command: Some(command),
            ..
        } => hotspare_cluster_commands::volume::run(command),
        Command::Volume { arguments, .. } => Err(volume::forward(&arguments)),
        Command::Pause {
            pin: true,
            confirmation,
            ..
        } => pause::pin(confirmation),
        Command::Pause {
            group,
            confirmation,
            ..
        } => pause::set_paused(group.as_ref(), true, confirmation),
        Command::Resume {
            group,
            confirmation,
            ..
        } => pause::set_paused(group.as_ref(), false, confirmation),
        Command::Dismiss(confirmation) => hotspare_rollout::unfinished::dismiss(confirmation),
        Command::Out { check: true, .. } => maintenance::check_quorum(),
        Command::Out { confirmation, .. } => maintenance::enter(confirmation),
        Command::Back { confirmation, .. } => maintenance::leave(confirmation),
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
        Command::Export { confirmation } => hotspare_converge::export::run(confirmation),
        Command::State { arguments } => hotspare_nixos_state::run(&arguments),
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
