//! Lets the stop commands of a service run after the lease was lost.

use crate::args::Args;
use crate::seal;
use crate::systemd::{self, unit_name};
use hotspare_ipc::gate_files::open_file;
use hotspare_os::prelude::*;
use hotspare_os::systemctl::value;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Waits until neither the gate nor its stop proof kills processes, and gives the service a usable cgroup. systemd
/// limits the wait.
pub fn await_proof(args: &Args) -> Result<Exit> {
    let [gate, prove] =
        ["cluster-lease", "cluster-prove"].map(|stem| unit_name(&args.group, stem, "service"));
    loop {
        let properties = systemd::show("ActiveState,Job", &[&gate, &prove])?;
        let (gate, prove) = properties.split_once("\n\n").unwrap_or_default();
        match (value(gate, "ActiveState"), value(prove, "Job")) {
            ("active", _) if open_file(&args.group).exists() => return Ok(Exit::Done),
            ("inactive" | "failed" | "activating", "" | "0") => break,
            _ => std::thread::sleep(POLL_INTERVAL),
        }
    }
    seal::renew_service_cgroups(&args.slice()).map(|()| Exit::Done)
}
