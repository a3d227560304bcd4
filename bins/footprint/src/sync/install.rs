//! Installs a change completely or not at all (hotspare-files@.service). The monitor lacks the privileges for that.

use hotspare_config::Group;
use hotspare_daemon::{say, strip_controls};
use hotspare_footprint::copy::Replacement;
use hotspare_footprint::{load, save, state_file};
use hotspare_ipc::health::runs_here;
use hotspare_os::{atomic_file, prelude::*, systemctl};
use serde::{Deserialize, Serialize};
use std::io;

#[derive(Default, Serialize, Deserialize)]
struct Change {
    /// The backups exist, and some files may have been replaced.
    has_begun: bool,
    steps: Vec<Replacement>,
}

pub fn stage(group: &Group, steps: Vec<Replacement>) -> io::Result<()> {
    save(
        group,
        "change",
        &Change {
            has_begun: false,
            steps,
        },
    )
}

/// Has the service install the stored change, and returns whether there was one.
pub fn finish(group: &Group) -> io::Result<bool> {
    let exists = state_file(group, "change").exists();
    let unit = format!("hotspare-files@{}.service", group.name);
    if exists && systemctl::run("start", &unit).is_err() {
        return Err(io::Error::other(format!(
            "they cannot be installed (journalctl -u {unit})"
        )));
    }
    Ok(exists)
}

pub fn run(group: &Group) -> io::Result<()> {
    let mut change: Change = load(group, "change")?;
    change.steps.retain(|it| group.syncs(&it.path));
    // If the gate opens after this check, the group's units wait for this service.
    if !change.has_begun
        && !runs_here(&group.name)
        && change.steps.iter().all(|it| it.is_due().unwrap_or(false))
    {
        for step in &change.steps {
            step.back_up().cannot(Exit::IoErr, "back up", &step.path)?;
        }
        change.has_begun = true;
        save(group, "change", &change)?;
    }

    for step in change.steps.iter().filter(|_| change.has_begun) {
        if step.is_due()? {
            step.apply().cannot(Exit::IoErr, "replace", &step.path)?;
            say!(
                "{}: {} now matches the primary",
                group.name,
                strip_controls(&step.path)
            );
        }
    }
    if change.has_begun && change.steps.iter().any(|it| it.path.contains("/systemd/")) {
        systemctl::daemon_reload()?;
    }
    atomic_file::store(&state_file(group, "change"), None, 0)
}
