//! hotspare-replicate runs one replica of a volume. It connects the sans-io state machine in `hotspare_volume` to a
//! disk, an NBD socket, the peer replicas and the lease client, which reports the in-sync set.
//!
//! `run` starts the single-threaded loop in `engine`. Each iteration polls the sockets and the disk, checks the lease
//! page, passes requests, messages and completions to the state machine, and executes its commands. It sends the
//! replies last. On the primary, `serve` is a separate process that provides the block device.

mod args;
mod backoff;
mod commands;
mod control;
mod device;
mod engine;
mod memlock;
mod net;
mod stack;
mod storage;
mod threads;

use args::Args;
use hotspare_backing::length;
use hotspare_config::{Config, Group, Volume};
use hotspare_daemon::say_error;
use hotspare_daemon::{block, clock, identity, notify, run};
use hotspare_os::prelude::*;
use hotspare_ui::{args::Confirmation, outcome};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use storage::{create, local_backing, open, udev};

// The reserved memory must hold a full ublk queue.
const _: () = assert!(
    device::queue::DEPTH as usize * device::queue::BUFFER as usize == memlock::MAX_IN_FLIGHT_BYTES
);

/// Runs the program.
pub fn main() -> ExitCode {
    let mut argv = std::env::args_os().skip(1);
    let flag = argv.next().unwrap_or_default();
    let paths: Vec<_> = argv.map(PathBuf::from).collect();
    if flag == device::flush::FLAG {
        return device::flush::run_helper(&paths);
    }
    if flag == udev::FILTER_FLAG {
        return udev::filter_links(&paths);
    }
    if flag == udev::FLAG {
        return udev::print_properties(&paths);
    }

    run(|args: Args| {
        use args::Action::*;

        let options = match args.action {
            Create { change, .. }
            | Verify { change, .. }
            | Saved { change, .. }
            | Resize { change, .. } => change,
            _ => args::ChangeOptions::default(),
        };
        let confirmation = Confirmation {
            dry_run: options.dry_run,
            yes: options.yes,
        };
        match options.json {
            true => outcome::print_as_json(true, || execute(&args, confirmation)),
            false => execute(&args, confirmation),
        }
    })
}

fn execute(args: &Args, confirmation: Confirmation) -> Result<Exit> {
    use args::Action::*;

    let (Create { volume, .. }
    | Run { volume }
    | Serve { volume }
    | End { volume }
    | Activate { volume }
    | Cleanup { volume }
    | Verify { volume, .. }
    | Saved { volume, .. }
    | Resize { volume, .. }
    | Stall { volume, .. }
    | Status { volume, .. }) = &args.action;
    // A replica is created before the edit that adds it is applied.
    let config = match args.action {
        Create { .. } => hotspare_daemon::active_config::load_current(&args.config)?,
        _ => hotspare_daemon::active_config::load(&args.config)?,
    };
    let (group, spec) = find_volume(&config, volume)?;
    let me = || identity::this_node(&config, args.node.as_deref());

    match &args.action {
        Run { .. } => run_daemon(args, config, volume),
        Serve { .. } => {
            me()?; // fail early on an unknown node, with the real cause
            device::serve(spec, &group.name)
        }
        End { .. } => device::remove(&spec.name, spec.id),
        Activate { .. } => stack::activate(spec, &group.name),
        Cleanup { .. } => device::cleanup::run(spec, &group.name),
        Verify { .. } => commands::verify(&spec.name, confirmation),
        Saved { discard: true, .. } => commands::discard_saved(volume, confirmation),
        Saved {
            to: Some(image),
            number,
            ..
        } => commands::export_saved(volume, *number, image, confirmation),
        Saved { .. } => commands::list_saved(volume),
        Resize { .. } => commands::resize(spec, confirmation),
        Stall { seconds, .. } => commands::stall(&spec.name, *seconds),
        Status { json, .. } => commands::status(&spec.name, *json),
        Create {
            first,
            again,
            if_blank,
            format,
            destroy,
            sector_size,
            ..
        } => {
            let me = me()?;
            block::check_distinct_storage(&config, &me.name)
                .map_err(|why| Failure::new(Exit::Config, why))?;

            let options = create::CreateOptions {
                first: *first,
                again: *again,
                format: format.as_deref(),
                destroy,
                sector_size: *sector_size,
                dry_run: confirmation.dry_run,
            };
            if *if_blank {
                return create::create_if_blank(&config.cluster, group, spec, me, options);
            }
            create::create(&config.cluster, group, spec, me, &options)
        }
    }
}

fn run_daemon(args: &Args, mut config: Config, volume: &str) -> Result<Exit> {
    if std::env::var_os("NOTIFY_SOCKET").is_some() {
        config = wait_until_created(args, config, volume)?;
        wait_while_held(volume);
    }
    let (group, spec) = find_volume(&config, volume)?;
    let me = identity::this_node(&config, args.node.as_deref())?;

    let starts = control::backoff_path(&spec.name);
    if std::env::var_os("INVOCATION_ID").is_some() {
        let unit = format!("hotspare-replicate@{}.service", spec.name);
        let place = local_backing(group, spec, me)?;
        let probe = || (place.path.exists(), config_modified(args));
        backoff::delay_start(
            &starts,
            &unit,
            || Duration::from_nanos(clock::now().boot),
            probe,
        );
    }

    block::check_distinct_storage(&config, &me.name)
        .map_err(|why| Failure::new(Exit::Config, why))?;
    engine::start::run(&config, group, spec, me)?;
    backoff::reset(&starts);
    Ok(Exit::Done)
}

/// Waits while a command copies or replaces the backing. That must not fail or delay whatever has started this unit.
fn wait_while_held(volume: &str) {
    let path = hotspare_ipc::data_change::replica_hold(volume);
    while std::fs::File::open(&path).is_ok_and(|file| file.try_lock_shared().is_err()) {
        notify::ready("waiting for a backup or another volume command");
        notify::ping_watchdog();
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn config_modified(args: &Args) -> Option<std::time::SystemTime> {
    args.config.metadata().ok()?.modified().ok()
}

/// Waits until this node's replica has been created, and returns the configuration that is active by then. A volume that
/// is configured but not created yet is a normal state, which must not fail the unit.
fn wait_until_created(args: &Args, mut config: Config, volume: &str) -> Result<Config> {
    loop {
        let (group, spec) = find_volume(&config, volume)?;
        let me = identity::this_node(&config, args.node.as_deref())?;
        let backing = local_backing(group, spec, me)?;

        // `create` writes the size record or the metadata file last. The backing stays closed, because `create` needs it.
        let has_record = || length::recorded(&length::directory(), volume).is_some();
        let probe = || {
            (
                has_record(),
                backing.path.exists(),
                backing.metadata.as_ref().map(|file| file.exists()),
                config_modified(args),
            )
        };
        let before = probe();
        if has_record() || create::has_metadata(backing, volume) {
            return Ok(config);
        }

        let rebuild = open::rebuild_command(group, volume, &me.name);
        let rebuild = rebuild
            .map_or_default(|it| format!("if another replica is in sync, run `{it}`; otherwise "));
        let status = format!(
            "waiting for the replica on {} to be created: {rebuild}run `hotspare volume create {volume}`, with \
             --first on the node that has the data",
            backing.path.display()
        );
        say_error!("volume {volume}: {status}");
        notify::ready(&status);

        while probe() == before {
            notify::ping_watchdog();
            std::thread::sleep(Duration::from_millis(200));
        }
        config = hotspare_daemon::active_config::load(&args.config)?;
    }
}

fn find_volume<'a>(config: &'a Config, name: &str) -> Result<(&'a Group, &'a Volume)> {
    config.volume(name).ok_or_else(|| {
        let known: Vec<&str> = config
            .volumes()
            .map(|(_, volume)| volume.name.as_str())
            .collect();
        let known = if known.is_empty() {
            "none".into()
        } else {
            known.join(", ")
        };
        failure!(
            Config,
            "the configuration has no volume \"{name}\" (configured volumes: {known})"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[test]
    fn the_commands_that_hotspare_forwards_follow_its_convention() {
        let lines = hotspare_ui::args::FORWARDED_VOLUME_COMMANDS.lines().skip(1);
        for name in lines.filter_map(|it| it.split_whitespace().next()) {
            let options = if name == "status" {
                "--json"
            } else {
                "--json --dry-run --yes"
            };
            let words = format!("hotspare-replicate {name} data {options}");
            assert!(Args::try_parse_from(words.split(' ')).is_ok(), "{words}");
        }
    }
}
