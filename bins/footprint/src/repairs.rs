//! Tells the lease client that an administrator has edited the service's files on a standby, while the service fails.
//!
//! A group with healthy members does not keep moving on the chance of a repair, so it needs such a sign.

use crate::sync::change_time;
use hotspare_bus::jobs::Job;
use hotspare_config::Group;
use hotspare_core::eligibility::Cause;
use hotspare_daemon::say_error;
use hotspare_footprint::versions;
use hotspare_ipc::gate_files;
use hotspare_local_node::control;
use hotspare_remote_protocol::footprint::{Entries, Versions};
use hotspare_volume_steps::scope::LocalScope;
use std::collections::BTreeSet;
use std::time::SystemTime;

#[derive(Default)]
pub struct RepairWatch {
    /// The files at the last check, and its time.
    files: BTreeSet<String>,
    checked_at: Option<SystemTime>,
    /// The service's packages after the last package operation.
    versions: Option<Versions>,
}

impl RepairWatch {
    /// Returns whether the service is faulty on `primary`. Changes up to `copied_at` are the monitor's own.
    pub fn check(
        &mut self,
        group: &Group,
        primary: &str,
        entries: &Entries,
        copied_at: Option<SystemTime>,
        scope: &LocalScope,
    ) -> bool {
        let stopped_at = change_time(gate_files::file(&group.name, "proof"));
        let events = [self.checked_at, stopped_at, copied_at];
        let since = events.into_iter().flatten().max();
        let files = entries.iter().filter(|(_, entry)| !entry.is_directory());
        let files = BTreeSet::from_iter(files.map(|(path, _)| path.clone()));

        let has_removal = since == self.checked_at && !self.files.is_subset(&files);
        let has_edit = files.iter().any(|path| change_time(path) > since);
        let has_upgrade = self.has_upgrade(group, scope);
        self.files = files;
        self.checked_at = Some(SystemTime::now());

        let is_faulty = is_faulty(group, primary);
        if is_faulty && stopped_at.is_some() && (has_removal || has_edit || has_upgrade) {
            // The gate skips this start, and the lease client takes it for a repair.
            let services = group.units.iter().filter(|unit| unit.ends_with(".service"));
            if let Err(failure) = Job::Start.queue(&Vec::from_iter(services)) {
                say_error!("{failure}");
            }
        }
        is_faulty
    }

    /// Returns whether the service's own packages have changed. Any other package repairs nothing.
    fn has_upgrade(&mut self, group: &Group, scope: &LocalScope) -> bool {
        if self.versions.is_some() && versions::last_change() < self.checked_at {
            return false;
        }
        let Ok(current) = versions::of_group(group, scope) else {
            return false;
        };
        let previous = self.versions.replace(current);
        previous.is_some() && previous != self.versions
    }
}

fn is_faulty(group: &Group, primary: &str) -> bool {
    let Some(status) = control::group_status(&group.name) else {
        return false;
    };
    let Some(node) = status.candidates.iter().find(|it| it.name == primary) else {
        return false;
    };
    let faults = [Cause::NotServing, Cause::ServiceFault, Cause::UnitStopped];
    let mut reasons = node.reasons.iter().flatten();
    node.serving == Some(false) || reasons.any(|reason| faults.contains(&reason.cause))
}
