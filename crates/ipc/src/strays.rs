//! Lets the lease client trigger hotspare-strays.service for groups with units outside the gate's control. That service
//! verifies the finding itself. It also restarts and kills failed services, which the lease client may not do.

use crate::Trigger;
use serde::{Deserialize, Serialize};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

fn order() -> Trigger {
    Trigger::new("all", "strays")
}

/// Returns the trigger of hotspare-reconcile.service, which clears it when it starts.
#[must_use]
pub fn reconcile_request() -> Trigger {
    Trigger::new("all", "reconcile")
}

/// Returns the lease client's trigger of hotspare-refresh.service, which clears it when it starts.
#[must_use]
pub fn refresh_request() -> Trigger {
    Trigger::new("all", "refresh")
}

/// Returns whether the lease client has ever seen a primary of `group`.
#[must_use]
pub fn has_had_primary(group: &str) -> bool {
    first_primary_marker(group).exists()
}

fn first_primary_marker(group: &str) -> PathBuf {
    Path::new(hotspare_os::paths::OUT_FILE).with_file_name(format!("{group}.led"))
}

/// Returns whether `units` have run since before `group` had its first primary, as they do during `setup`.
#[must_use]
pub fn predate_first_primary(group: &str, units: &[&str]) -> bool {
    let modified = |path: PathBuf| {
        path.symlink_metadata()
            .and_then(|file| file.modified())
            .ok()
    };
    // systemd creates this link when a unit starts its first process.
    let started = units
        .iter()
        .filter_map(|unit| modified(format!("/run/systemd/units/invocation:{unit}").into()));
    started
        .max()
        .zip(modified(first_primary_marker(group)))
        .is_some_and(|(started, first)| started < first)
}

/// Returns the units that have a cgroup in the directory of a slice, including the scopes of containers.
pub fn units_in(slice: &Path) -> impl Iterator<Item = String> + use<> {
    let entries = std::fs::read_dir(slice).into_iter().flatten().flatten();
    let cgroups = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    cgroups.filter_map(|entry| entry.file_name().into_string().ok())
}

/// Creates the directory that systemd watches.
pub fn prepare() -> io::Result<()> {
    order().prepare()
}

/// Triggers a cleanup of `groups`.
pub fn name(groups: &[String]) -> io::Result<()> {
    order().fire_with(&groups.join("\n"))
}

/// Returns the groups of the last request. The writer is unprivileged, so only valid group names are accepted.
pub fn named() -> io::Result<Vec<String>> {
    let mut text = String::new();
    std::fs::File::open(order().0)?
        .take(crate::LINE_MAX as u64)
        .read_to_string(&mut text)?;
    Ok(names(&text))
}

/// What to do to a service that hangs or has crashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RecoveryAction {
    Restart,
    Kill,
    /// Repeat its unfinished stop commands on a standby.
    FinishStop,
    /// Clear the failed state of the group's units on a standby.
    ResetFailed,
    /// Write its [`OpenSockets`], because clients wait on the Unix socket with this inode.
    ListSockets {
        wanted: u32,
    },
    /// Start a failed unit again, with what has stopped because of it. It may never have run, so the time of its
    /// failure on the boot clock takes the place of the invocation.
    Revive {
        failed_at: u64,
    },
}

/// The sockets of a service, by inode. Only root can find the owner of a Unix socket.
#[derive(Serialize, Deserialize)]
pub struct OpenSockets {
    pub invocation: String,
    pub wanted: u32,
    pub inodes: Vec<u32>,
}

impl OpenSockets {
    #[must_use]
    pub fn file(unit: &str) -> PathBuf {
        crate::gate_files::file(unit, "sockets")
    }

    #[must_use]
    pub fn read(unit: &str) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(Self::file(unit)).ok()?).ok()
    }
}

/// A request that applies to one invocation of a service, so that it is harmless if it is late or repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    pub group: String,
    pub unit: String,
    pub invocation: String,
    pub action: RecoveryAction,
}

impl Recovery {
    fn file() -> Trigger {
        Trigger::new("all", "recover")
    }

    /// Replaces the pending requests. [`name`] starts the service that carries them out.
    pub fn publish(requests: &[Recovery]) -> io::Result<()> {
        Recovery::file().fire_with(&serde_json::to_string(requests)?)
    }

    /// Returns the pending requests. The lease client repeats them, so a partly written file counts as empty.
    #[must_use]
    pub fn pending() -> Vec<Recovery> {
        let Ok(file) = std::fs::File::open(Recovery::file().0) else {
            return Vec::new();
        };
        let reader = io::BufReader::new(file.take(crate::LINE_MAX as u64));
        let mut requests: Vec<Recovery> = serde_json::from_reader(reader).unwrap_or_default();
        requests.retain(|request| names(&request.group) == [request.group.as_str()]);
        requests
    }
}

fn names(text: &str) -> Vec<String> {
    let is_name = |name: &&str| {
        !name.is_empty()
            && name
                .bytes()
                .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
    };
    text.lines().filter(is_name).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn rejects_invalid_group_names() {
        assert_eq!(
            super::names("default\njobs_2\n\n../x\na b\n--now\nA"),
            ["default", "jobs_2"]
        );
    }
}
