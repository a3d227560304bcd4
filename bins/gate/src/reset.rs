//! Clears the failed state that a lost or refused lease leaves, so that systemd does not report a degraded node.

use crate::systemd::{self, target_dependencies, unit_name};
use hotspare_os::prelude::*;
use hotspare_os::systemctl::{self, value};
use std::time::Duration;

/// The lease client must first have recorded any stop command that has failed.
const DELAY: Duration = Duration::from_secs(3);

pub fn run(group: &str) -> Result<Exit> {
    let gate = unit_name(group, "cluster-lease", "service");
    let mut members = target_dependencies(group, "Wants,ConsistsOf")?;
    members.push(gate.clone());
    while !systemctl::read("list-units --no-legend --state=deactivating", &members)?.is_empty() {
        std::thread::sleep(DELAY);
    }
    std::thread::sleep(DELAY);

    let gate = systemd::show("ActiveState,ExecMainStatus", &[gate])?;
    let status = value(&gate, "ExecMainStatus").parse();
    let had_no_lease = [Exit::Unavailable, Exit::TempFail]
        .iter()
        .any(|exit| status == Ok(*exit as u8));
    if value(&gate, "ActiveState") == "failed" && had_no_lease {
        let _ = systemctl::run_all("reset-failed", &members); // This fails for units that are not loaded.
    }
    Ok(Exit::Done)
}
