//! `hotspare volume repair`: expose a group's devices on this node without its mounts, services or addresses.
//!
//! The node stays primary, so writes are replicated and the lease still excludes other writers. A flag file makes
//! systemd skip the other units. Failover is paused, so that no node starts the services on half-repaired data.

use crate::pause::{REPORT_TIME, request_pause};
use hotspare_bus::Unit;
use hotspare_bus::jobs::Job;
use hotspare_config::Group;
use hotspare_daemon::say;
use hotspare_ipc::unfinished::repair_path;
use hotspare_ipc::{ControlReply, ControlRequest, NodeStatus, gate_files};
use hotspare_local_node::control::call;
use hotspare_local_node::node;
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, wait};
use hotspare_status::snapshot::Snapshot;
use hotspare_ui::args::Confirmation;
use std::path::{Path, PathBuf};

/// The content of a flag file if maintenance mode paused failover and has to resume it.
const RESUME: &str = "resume";

pub fn run(on: bool, name: Option<&str>, confirmation: Confirmation) -> Result<Exit> {
    ensure!(
        hotspare_os::is_root(),
        NoPerm,
        "changing maintenance mode requires root"
    );
    let ControlReply::Status(status) = call(&ControlRequest::Status)? else {
        fail!(Protocol, "unexpected reply from hotspare-leased");
    };
    let config = node::config().ok_or_else(|| {
        failure!(
            Config,
            "cannot load the configuration",
            help = "Run: hotspare check"
        )
    })?;
    let groups: Vec<&Group> = config
        .groups_of(&status.node)
        .filter(|group| !group.storage_units().is_empty())
        .collect();
    let group = select(&groups, name)?;

    let flag = read_flag(group);
    let owns_pause = flag.as_deref() == Some(RESUME);
    let is_running = self::flag(group).exists();
    if !is_running {
        ensure_no_repair(Some(&group.name))?; // It would run on another node.
    }
    if on {
        let name = &group.name;
        let is_stopped = status
            .groups
            .iter()
            .any(|it| it.name == *name && it.is_stopped);
        ensure!(
            !is_stopped,
            No,
            "cannot repair {name} while it is stopped, because only a primary has the volume",
            help = "First run: hotspare start {name}"
        );
        let plan = format!(
            "The services, addresses and mounts of group {} will stop until the repair is done.\n\
             {} will be its primary, and its failover will be paused.\n",
            group.name, status.node
        );
        if (confirmation.yes && !confirmation.dry_run) || confirmation.approve(&plan)? {
            let was_paused = status
                .groups
                .iter()
                .any(|it| it.name == group.name && it.paused);
            enter(group, was_paused, owns_pause)?;
        }
        hotspare_ui::outcome::set("changed", !is_running);
    } else if confirmation.proceeds(flag.is_some(), &format!("end a repair of {}", group.name)) {
        leave(group, owns_pause)?;
        if is_pinned(&status) {
            say!(
                "Failover stays paused, because the primary is pinned. To end the pin, run: hotspare resume"
            );
        } else if owns_pause {
            request_pause(Some(&group.name), false)?;
        }
        // The next command of a script must not find the old report.
        let _ = wait::until(REPORT_TIME, 100, || {
            ensure_no_repair(Some(&group.name)).is_ok()
        });
        say!("{} has left storage maintenance mode", group.name);
    }
    Ok(Exit::Done)
}

/// Fails if the group `only`, or else any group, is being repaired.
pub(crate) fn ensure_no_repair(only: Option<&String>) -> Result {
    for state in Snapshot::collect()?.groups() {
        let name = &state.group.name;
        if let Some(node) = state
            .repairing_node()
            .filter(|_| only.is_none_or(|it| it == name))
        {
            fail!(
                No,
                "group {name} is being repaired",
                help = "First run on {node}: hotspare volume repair --done {name}"
            );
        }
    }
    Ok(())
}

/// Returns whether an operator has asked for a pin. It shares the pause, so resuming would end it.
fn is_pinned(status: &NodeStatus) -> bool {
    status
        .groups
        .iter()
        .any(|group| group.paused && group.pin.is_some())
}

fn select<'a>(groups: &[&'a Group], name: Option<&str>) -> Result<&'a Group> {
    let found = groups
        .iter()
        .find(|group| name.map_or(groups.len() == 1, |name| group.name == name));
    let of_volume = || {
        groups.iter().find(|group| {
            group
                .volumes
                .iter()
                .any(|it| Some(it.name.as_str()) == name)
        })
    };
    found.or_else(of_volume).copied().ok_or_else(|| {
        let names: Vec<&str> = groups.iter().map(|group| group.name.as_str()).collect();
        let hint = if names.is_empty() {
            "This node has none.".to_owned()
        } else {
            format!("Name one of: {}", names.join(", "))
        };
        failure!(
            Usage,
            "maintenance mode applies to one group with a volume or shared disk",
            help = "{hint}"
        )
    })
}

fn enter(group: &Group, was_paused: bool, owns_pause: bool) -> Result {
    request_pause(Some(&group.name), true)?;
    let content = if owns_pause || !was_paused {
        RESUME
    } else {
        ""
    };
    let acquired = store_flag(group, Some(content))
        .and_then(|()| Job::Start.run(&[primary_target(group)]))
        .and_then(|()| store_flag(group, Some(content))); // `reconcile` removes it from a standby.
    if let Err(failure) = acquired {
        let _ = store_flag(group, None);
        request_pause(Some(&group.name), was_paused)?;
        return Err(failure
            .prefix(format!(
                "cannot make this node the primary of {}",
                group.name
            ))
            .help("Run: hotspare status"));
    }

    let mut devices = group.storage_units();
    devices.retain(|unit| !unit.ends_with(".mount"));
    let role = [
        group.unit_name("cluster-lease", "service"),
        group.unit_name("cluster-up", "service"),
    ];
    let mut units = dependencies(group, "ConsistsOf")?;
    units.retain(|unit| !devices.contains(unit) && !role.contains(unit));
    Job::Stop.run(&units)?;
    Job::Start.run(&devices)?;

    say!(
        "{} is in storage maintenance mode: its services are stopped and failover is paused",
        group.name
    );
    let volumes = group
        .volumes
        .iter()
        .map(|volume| Path::new("/dev/hotspare").join(&volume.name));
    for device in volumes
        .chain(group.shared.iter().map(|disk| disk.device.clone()))
        .filter(|device| device.exists())
    {
        say!("  {} is available", device.display());
    }
    say!(
        "When you are done, run: hotspare volume repair --done {}",
        group.name
    );
    Ok(())
}

fn leave(group: &Group, owns_pause: bool) -> Result {
    store_flag(group, None)?;
    if !gate_files::open_file(&group.name).exists() {
        return Ok(());
    }
    // Storage comes first, so that no address is announced if a file system is still damaged.
    let started = Job::Start
        .run(&group.storage_units())
        .and_then(|()| Job::Start.run(&dependencies(group, "Wants")?));
    started.or_else(|failure| {
        enter(group, true, owns_pause)?;
        Err(failure
            .prefix(format!("cannot start {}", group.name))
            .help("Run: journalctl -e"))
    })
}

/// Forgets the repairs of which a reboot or a switchover has left only the pause.
pub(crate) fn forget_interrupted(only: Option<&String>) {
    for group in node::config().iter().flat_map(|config| &config.groups) {
        if only.is_none_or(|it| *it == group.name) && !flag(group).exists() {
            let _ = std::fs::remove_file(repair_path(&group.name));
        }
    }
}

fn flag(group: &Group) -> PathBuf {
    gate_files::file(&group.name, "maintenance")
}

fn read_flag(group: &Group) -> Option<String> {
    [flag(group), repair_path(&group.name)]
        .iter()
        .find_map(|path| std::fs::read_to_string(path).ok())
}

fn store_flag(group: &Group, content: Option<&str>) -> Result {
    let _ = atomic_file::store(&repair_path(&group.name), content, 0o644); // The disk may be full.
    atomic_file::store(&flag(group), content, 0o644).writing(flag(group))
}

fn primary_target(group: &Group) -> String {
    group.unit_name("cluster-primary", "target")
}

fn dependencies(group: &Group, property: &str) -> Result<Vec<String>> {
    Ok(Unit::read(&primary_target(group))?.list(&[property]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_ipc::{GroupStatus, PinSummary};

    #[test]
    fn a_pin_on_any_group_keeps_the_pause() {
        let group = |pin| GroupStatus {
            paused: true,
            pin,
            ..GroupStatus::default()
        };
        let status = |groups| NodeStatus {
            groups,
            ..NodeStatus::default()
        };
        assert!(!is_pinned(&status(vec![group(None)])));
        assert!(is_pinned(&status(vec![
            group(None),
            group(Some(PinSummary::default()))
        ])));
    }
}
