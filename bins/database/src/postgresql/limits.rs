//! Lets the limits that a standby shares with its primary be changed in either direction.
//!
//! A standby refuses to run with a lower value than its WAL records, and every start under hotspare is that of a standby.
//! A standby therefore starts with the recorded value, and the primary records a lower one before it starts.

use super::instance::Instance;
use crate::process;
use hotspare_daemon::say_error;
use hotspare_os::prelude::*;
use std::collections::BTreeMap;

/// The parameters, and their names in the output of pg_controldata.
pub const LIMITS: [(&str, &str); 5] = [
    ("max_connections", "max_connections"),
    ("max_worker_processes", "max_worker_processes"),
    ("max_wal_senders", "max_wal_senders"),
    ("max_prepared_transactions", "max_prepared_xacts"),
    ("max_locks_per_transaction", "max_locks_per_xact"),
];

pub struct ControlFile(BTreeMap<String, String>);

impl ControlFile {
    pub fn read(instance: &Instance) -> Result<Self> {
        let text = process::output(instance.program("pg_controldata").arg(&instance.data))?;
        let fields = text.lines().filter_map(|line| line.split_once(':'));
        Ok(Self(
            fields
                .map(|(name, value)| (name.replace(" setting", ""), value.trim().into()))
                .collect(),
        ))
    }

    /// Returns the limits whose recorded value is higher than what `current` returns, with the recorded value.
    pub fn above(
        &self,
        mut current: impl FnMut(&str) -> Result<String>,
    ) -> Result<Vec<(&'static str, String)>> {
        let mut found = Vec::new();
        for (name, label) in LIMITS {
            let recorded = self
                .0
                .get(label)
                .ok_or_else(|| failure!(No, "pg_controldata does not show {label}"))?;
            if recorded.parse::<u64>().ok() > current(name)?.parse().ok() {
                found.push((name, recorded.clone()));
            }
        }
        Ok(found)
    }
}

/// Returns the values with which the server must start in place of the configured ones.
pub fn for_start(instance: &Instance, is_primary: bool) -> Result<Vec<(&'static str, String)>> {
    let control = ControlFile::read(instance)?;
    let lowered = control.above(|name| instance.setting(name))?;
    let is_clean = control
        .0
        .get("Database cluster state")
        .is_some_and(|state| state == "shut down");
    if !lowered.is_empty() && is_primary && is_clean {
        // Single-user mode accepts no connection, and exits at the end of its input.
        match process::output(
            instance
                .program("postgres")
                .args(["--single", "-D"])
                .arg(&instance.config)
                .arg("postgres"),
        ) {
            Ok(_) => return Ok(Vec::new()),
            Err(failure) => say_error!("cannot record the lower limits: {failure}"),
        }
    }
    for (name, value) in &lowered {
        say_error!("keeping {name} at {value} until the primary has restarted with a lower value");
    }
    Ok(lowered)
}
