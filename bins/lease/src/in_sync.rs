//! `hotspare-lease in-sync`: the in-sync set of a group with a `replica` unit, for scripts.

use hotspare_daemon::say;
use hotspare_ipc::ControlError;
use hotspare_ipc::replica::{ReplicaClient, ReplicaError, ReplicaRecord};
use hotspare_os::prelude::*;
use serde_json::json;
use std::time::Duration;

fn failure(what: &str, error: &ReplicaError) -> Failure {
    let exit = match error {
        ReplicaError::Control(ControlError::Denied { .. }) | ReplicaError::Denied(_) => {
            Exit::NoPerm
        }
        ReplicaError::Control(_) => Exit::Unavailable,
        ReplicaError::Invalid(_) => Exit::Usage,
        ReplicaError::Refused(_) => Exit::No,
        ReplicaError::Unconfirmed => Exit::TempFail,
    };
    Failure::new(exit, format!("cannot {what}: {error}"))
}

pub fn show(group: &str, timeout: Duration, json: bool) -> Result<Exit> {
    let record = ReplicaClient::connect(group).and_then(|mut client| client.read(timeout));
    let ReplicaRecord {
        node,
        holder,
        epoch,
        generation,
        in_sync,
        stamp,
        ..
    } = record.map_err(|error| failure(&format!("read the in-sync set of {group}"), &error))?;
    if json {
        let record = json!({
            "node": node, "holder": holder, "epoch": epoch, "generation": generation, "stamp": stamp, "in_sync": in_sync,
        });
        say!("{record}");
    } else {
        // Node names contain no characters that are special to a shell.
        let holder = holder.unwrap_or_default();
        let in_sync = in_sync.join(" ");
        say!("node={node} holder={holder} epoch={epoch} stamp={stamp} in_sync='{in_sync}'");
    }
    Ok(Exit::Done)
}

pub fn record(
    group: &str,
    epoch: u64,
    nodes: &[String],
    stamp: u64,
    timeout: Duration,
) -> Result<Exit> {
    let recorded = ReplicaClient::connect(group)
        .and_then(|mut client| client.record(epoch, nodes, stamp, timeout));
    recorded
        .map(|_| Exit::Done)
        .map_err(|error| failure(&format!("record the in-sync set of {group}"), &error))
}
