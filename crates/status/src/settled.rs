//! `hotspare status --wait`: waits until no change is pending and the cluster is OK.

use crate::assessment::assess;
use crate::group::CandidateState;
use crate::snapshot::Snapshot;
use crate::verdict::Protection;
use crate::views;
use hotspare_config::Volume;
use hotspare_ipc::activation::{Progress, Published};
use hotspare_ipc::deployment::Deployed;
use hotspare_local_node::active;
use hotspare_os::{prelude::*, wait};
use std::time::Duration;

/// Waits for at most `limit`, and shows the status on which the result rests. Fails if a change is still pending, or if
/// it cannot take effect.
pub fn wait(limit: Duration, json: bool, verbose: bool) -> Result<Exit> {
    let mut last = None;
    let attempt = || {
        last = None;
        let snapshot = Snapshot::collect_with_details().with_exit(Exit::TempFail)?;
        let snapshot = last.insert(snapshot);
        ensure_nothing_is_pending(snapshot)?;
        let grade = assess(snapshot).grade();
        if grade == Protection::Protected {
            ensure_replicas_are_in_sync(snapshot)?;
        }
        Ok(grade)
    };
    let is_final = |result: &Result<Protection>| match result {
        Ok(grade) => *grade == Protection::Protected,
        Err(failure) => failure.exit != Exit::TempFail,
    };
    let waited = wait::poll(limit, 500, attempt, is_final);
    let shown = match &last {
        Some(snapshot) => views::show(snapshot, json, verbose),
        None => views::show_status(json, verbose),
    }?;
    waited.map(|_| shown)
}

/// One standby makes a group OK, so the grade does not show that a further one still receives its data.
pub(crate) fn ensure_replicas_are_in_sync(snapshot: &Snapshot) -> Result {
    for state in snapshot.groups() {
        let volumes = &state.group.volumes;
        let is_awaited = |node: &&CandidateState| {
            let is_asynchronous = |it: &Volume| it.asynchronous.nodes.contains(&node.name);
            !state.copies.contains(&node.name) && !volumes.iter().any(is_asynchronous)
        };
        if let Some(node) = state.reporting().find(is_awaited)
            && !volumes.is_empty()
            && !state.is_stopped()
        {
            let group = &state.group.name;
            fail!(
                TempFail,
                "the replica of {group} on {} is not in sync yet",
                node.name
            );
        }
    }
    Ok(())
}

fn ensure_nothing_is_pending(snapshot: &Snapshot) -> Result {
    active::load_file().map_err(|why| Failure::new(Exit::No, why))?;
    if let Some(line) = snapshot.details.pending.first() {
        fail!(TempFail, "{line}");
    }
    match active::progress(snapshot.config.settings) {
        None => return Ok(()),
        Some(Progress::InEffect) => {}
        Some(Progress::Deferred(why) | Progress::AwaitsNode(why)) => fail!(TempFail, "{why}"),
        Some(Progress::Failed(why)) => fail!(No, "{why}"),
        Some(_) => fail!(TempFail, "the configuration is still being applied"),
    }
    // A later edit or a boot does not end the import of an earlier one.
    for group in snapshot.local_groups() {
        let waiting = Deployed::generated(&group.name).and_then(|mut it| it.held_back.pop_first());
        if let Some(part) = waiting {
            fail!(TempFail, "{part} is not in effect yet");
        }
    }
    let busy = Published::read().unwrap_or_default().busy_peers;
    ensure!(
        busy.is_empty(),
        TempFail,
        "the configuration is not in effect on {} yet",
        busy.join(", ")
    );
    Ok(())
}
