//! hotspare-database: manages databases that replicate their own data.
//!
//! `primary` and `standby` implement the rules U1 to U8 of docs/internals/protocol.md for any database. Everything that
//! is specific to one of them is behind `adapter::Adapter`.
//!
//! Both roles poll the database. In each iteration, the primary reads the replication state and takes the next step
//! that changes the in-sync set. A standby compares its data with the voters' record and reports to the lease client
//! whether it is eligible.

mod adapter;
mod args;
mod channel;
mod cluster;
mod data_directory;
mod disk_probe;
mod listeners;
mod mariadb;
mod monitor;
mod postgresql;
mod primary;
mod process;
mod select;
mod session;
mod settings;
mod standby;
mod tunnel;
mod unit;
mod valkey;
mod watcher;

use args::{Args, Command};
use cluster::GroupClient;
use hotspare_bus::jobs;
use hotspare_daemon::{active_config, identity, machine, run, say};
use hotspare_os::prelude::*;
use std::process::ExitCode;
use unit::Unit;

/// Builds the error for a failed operation on the database.
fn error(message: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::No, message)
}

/// Runs the command.
pub fn main() -> ExitCode {
    run(|args: Args| {
        ensure!(
            hotspare_os::is_root(),
            NoPerm,
            "only root can run this command"
        );
        execute(args.command).map(|()| Exit::Done)
    })
}

fn execute(command: Command) -> Result {
    match command {
        Command::Prepare {
            group,
            adapter,
            unit,
        } => {
            ensure!(
                !standby::repair_file(&group).exists(),
                No,
                "cannot start {unit}: its data is being repaired (hotspare status)"
            );
            // On a copy of the node, the server would take the original's place at the primary (M4).
            if let Ok(config) = active_config::load(hotspare_config::PATH.as_ref())
                && let Ok(me) = identity::this_node(&config, None)
            {
                machine::wait_for_original(me);
            }
            select::open(&adapter, &unit)?.prepare_start(cluster::gate_is_open(&group))
        }
        Command::Quiesce { group, unit } => mariadb::quiesce(&group, &unit),
        Command::Promote { group } => primary::run(
            GroupClient::load(&group)?
                .ok_or_else(|| failure!(No, "group {group} has no adapter"))?,
        ),
        Command::Follow { group } => {
            while let Some(cluster) = GroupClient::load(&group)? {
                let monitored = cluster.clone();
                std::thread::spawn(move || monitor::run(&monitored));
                standby::run(cluster)?;
            }
            Ok(())
        }
        Command::Tunnel => tunnel::run(),
        Command::Inspect { unit } => inspect(&Unit(unit)),
        Command::Release { unit } => release(&Unit(unit)),
    }
}

fn inspect(unit: &Unit) -> Result {
    let name = select::detect(&unit.0)?;
    let id = unit.property("Id")?;
    ensure!(id == unit.0, No, "{unit} is an alias; use --database {id}");

    let mut adapter = select::open(name, &unit.0)?;
    let mut inspection = listeners::inspect(adapter.as_mut())?;
    inspection.adapter = name.into();
    if !adapter.is_dual_stack() {
        let (setting, addresses) = adapter.bind_setting()?;
        inspection
            .notes
            .extend(listeners::ipv6_only_note(setting, &addresses));
    }

    say!(
        "{}",
        serde_json::to_string(&inspection).expect("serialization cannot fail")
    );
    Ok(())
}

fn release(unit: &Unit) -> Result {
    let mut adapter = select::open(select::detect(&unit.0)?, &unit.0)?;
    ensure!(
        !unit.property("Slice")?.starts_with("replica-"),
        No,
        "cannot release {unit}: it is the replica of a group",
        help = "Remove `replica` from the configuration, apply it, and \
             stop the group first."
    );

    if hotspare_os::unit_block::release(&unit.0)? {
        jobs::daemon_reload()?;
    }
    if !adapter.is_managed()? {
        unit.start()?;
        say!("{unit} is running and is not managed by hotspare");
        return Ok(());
    }

    unit.stop()?;
    adapter.release()?;
    unit.start()?;
    say!("{unit} is writable and no longer replicated");
    Ok(())
}
