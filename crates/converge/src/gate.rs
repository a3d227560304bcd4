//! Changes what the lease and the gate of a running group cover.

use hotspare_bus::jobs;
use hotspare_config::Group;
use hotspare_config::parts::Parts;
use hotspare_core::resources::{ResourceId, ResourceSet};
use hotspare_ipc::ControlRequest;
use hotspare_ipc::gate_files::{GENERATED, file, open_file, suspendable_marker};
use hotspare_local_node::control;
use hotspare_local_node::units::is_running;
use hotspare_os::prelude::*;
use hotspare_os::{files, wait};
use hotspare_units::names::UnitNames;
use nix::sys::signal::Signal;
use std::path::Path;
use std::time::Duration;

/// How long the gate may take to confirm its addresses.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(10);
const CAP_SYS_ADMIN: u32 = 21;

fn resources(group: &str) -> ResourceSet {
    let text = files::read_or_empty(file(group, "resources"));
    let ids = text
        .split(',')
        .filter_map(|id| u64::from_str_radix(id, 16).ok());
    ids.map(ResourceId).collect()
}

fn save_resources(group: &str, resources: &ResourceSet) -> Result {
    let ids = Vec::from_iter(resources.iter().map(|id| format!("{:x}", id.0)));
    files::write(file(group, "resources"), ids.join(","), 0o644)
}

/// Asks for a lease that also covers `group`, and fails until the voters have granted it.
pub fn cover(group: &Group) -> Result {
    let all = &resources(&group.name) | &group.resources();
    let request = ControlRequest::Cover {
        group: group.name.clone(),
        resources: all.iter().map(|id| id.0).collect(),
    };
    control::into_result(control::call(&request)?).map(drop)
}

/// Makes the lease and the gate cover `after` as well as `before`. Only then may an addition start (G4).
pub fn widen(before: &Group, after: &Group) -> Result {
    let name = &after.name;
    let timeout = RELOAD_TIMEOUT + after.timetable.lease;
    let await_grant = || wait::poll(timeout, 100, || cover(after), Result::is_ok);
    // A lease client that restarts in between reads the file, and one that has restarted before is asked again.
    await_grant()?;
    save_resources(name, &(&resources(name) | &after.resources()))?;
    await_grant()?;

    let added = after
        .addresses
        .iter()
        .filter(|it| !before.addresses.contains(it));
    let mut both = before.clone();
    both.addresses.extend(added.cloned());
    set_addresses(&both)
}

/// Releases what only `before` had, and the `former` members, once they have stopped. Another group may then use them,
/// so a unit stays covered while it runs, or is still one of the `members`.
pub fn narrow(before: &Group, after: &Group, former: &Parts, members: &Parts) -> Result {
    set_addresses(after)?;
    let mut removed = before.resources();
    for unit in before.units.iter().chain(former) {
        let id = ResourceId::from_name(unit);
        if members.contains(unit) || is_running(unit) {
            removed.remove(&id);
        } else {
            removed.insert(id);
        }
    }
    let removed = &removed - &after.resources();
    save_resources(&after.name, &(&resources(&after.name) - &removed))
}

fn set_addresses(group: &Group) -> Result {
    let addresses = group.addresses.iter();
    let lines = Vec::from_iter(addresses.map(|it| format!("{}@{}", it.net, it.interface)));
    let text = lines.join("\n");
    let is_confirmed = || files::read_or_empty(open_file(&group.name)) == text;
    // The file exists only while the gate is open.
    if is_confirmed() || !file(&group.name, "addresses").exists() {
        return Ok(());
    }

    files::write(file(&group.name, "addresses"), &text, 0o644)?;
    let reload = || {
        let _ = jobs::signal(&UnitNames(group).gate(), Signal::SIGUSR1 as i32);
        wait::until(Duration::from_secs(1), 10, is_confirmed)
    };
    ensure!(
        wait::until(RELOAD_TIMEOUT, 0, reload),
        TempFail,
        "the gate has not accepted the group's addresses"
    );
    Ok(())
}

/// Allows or forbids a suspension, as the loaded units would at their start. Returns false if the gate was started
/// without the means for it.
pub fn update_suspension(group: &Group) -> bool {
    let names = UnitNames(group);
    let marker = suspendable_marker(&group.name);
    if !Path::new(&format!("{GENERATED}/{}.d/50-suspend.conf", names.up())).exists() {
        let _ = std::fs::remove_dir(marker);
        return true;
    }

    let pid: u32 = hotspare_bus::Unit::read(&names.gate())
        .unwrap_or_default()
        .value("MainPID");
    let bounds = u64::from_str_radix(&hotspare_os::procfs::status(pid, "CapBnd"), 16).ok();
    let is_able = bounds.is_some_and(|bits| bits & 1 << CAP_SYS_ADMIN != 0);
    if is_able && hotspare_bus::unit::is_active(&names.up()) {
        let _ = std::fs::create_dir(marker);
    }
    is_able
}
