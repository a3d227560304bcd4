//! The `hotspare` command-line tool. Failover decisions are made by the daemons, never here.
//!
//! Each command takes its parsed arguments, calls a library and renders the result.

#[macro_use]
extern crate hotspare_daemon;

mod commands;

use commands::{check, doctor, events, explain, health, install, keygen, push, timeline, what_if};
use hotspare_cluster::distribute::RolloutOptions;
use hotspare_cluster::{apply, impact, switchover};
use hotspare_config::PATH;
use hotspare_daemon::{Exit, print, run};
use hotspare_helpers::keep;
use hotspare_node::control::{arbiter_status, call};
use hotspare_node::edit;
use hotspare_operations::{force, maintenance, members, pause, replace_peer, setup, volume};
use hotspare_status::{metrics, notify};
use hotspare_ui::args::{Args, Command, Explain, VolumeCommand};
use std::path::Path;
use std::process::ExitCode;

pub use install::EmbeddedFiles;

/// Runs `hotspare`.
pub fn main(files: EmbeddedFiles) -> ExitCode {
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
        Command::RotateKey { nodes, yes } => hotspare_operations::rotate_key::rotate(nodes, yes),
        Command::Voters { nodes, .. } if nodes.is_empty() => hotspare_operations::voters::show(),
        Command::Voters {
            nodes,
            confirmation,
        } => hotspare_operations::voters::change(&nodes, confirmation),
        Command::AddNode { node, yes } => members::add(&node, yes),
        Command::RemoveNode { node, yes } => members::remove(&node, yes),
        Command::ReplaceNode { node, yes } => members::replace(&node, yes),
        Command::Dissolve { yes } => members::dissolve(yes),
        Command::Install { remove } => install::install(files, remove),
        Command::Node { fault } if !fault.is_empty() => hotspare_drill::inject::run(&fault),
        Command::Node { .. } => hotspare_agent::serve(),
        Command::Drill(args) => hotspare_drill::drill(&args),
        Command::Drift(args) => hotspare_operations::drift::run(args),
        Command::Rehearse(args) => hotspare_operations::rehearse::run(&args),
        Command::Names { what } => {
            print(hotspare_node::node::names(&what));
            Ok(Exit::Done)
        }
        Command::Check { file } => check::check(&file),
        Command::Keygen { out, force } => keygen::keygen(&out, force),
        Command::Status { check: true, .. } => Ok(hotspare_status::views::check()),
        Command::Status { watch: true, .. } if hotspare_node::node::config().is_some() => {
            hotspare_status::views::watch()
        }
        Command::Status { json, verbose, .. } => hotspare_status::views::show_status(json, verbose),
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
            hotspare_checks::locations::ensure_safe(&config)?;
            hotspare_cluster::reversal::check_local(&config)?;
            hotspare_cluster::regrouping::check_local(&config)?;
            hotspare_cluster::safeguards::check_local(&config)?;
            impact::check_stage(&config)?;
            hotspare_checks::ensure_gateable(
                &config,
                hotspare_node::active::running_config().as_ref(),
            )?;
            impact::check_volume_ports(Path::new(PATH))?;
            // Record the revisions before and after. A failure to do so must not prevent the change.
            let _ = hotspare_node::revisions::ConfigState::read();
            apply::apply(call).inspect(|_| drop(hotspare_node::revisions::ConfigState::read()))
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
        } => hotspare_operations::storage_maintenance::run(!done, group.as_deref(), confirmation),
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
            hotspare_operations::storage_maintenance::run_by_former_name(
                mode == "on",
                group.as_deref(),
            )
        }
        Command::Reconcile { remove } => hotspare_helpers::reconcile::run(remove),
        Command::ControlBus => hotspare_helpers::control_bus::serve(),
        Command::Keep => keep::keep(),
        Command::Hostname(command) => hotspare_helpers::hostname::run(command),
        Command::Explain {
            what: Explain::Timing { config },
        } => {
            print(explain::explain(&hotspare_node::node::load(&config)?));
            Ok(Exit::Done)
        }
        Command::Events {
            follow,
            group,
            json,
            explain,
        } => events::show(follow, group.as_deref(), json, explain),
    });
    hotspare_remote::login::close_all();
    status
}
