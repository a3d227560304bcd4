//! `hotspare status --wait`: waits until no change is pending and the cluster is OK.

use crate::assessment::assess;
use crate::snapshot::Snapshot;
use crate::verdict::Protection;
use hotspare_ipc::activation::{Progress, Published};
use hotspare_ipc::deployment::Deployed;
use hotspare_node::active;
use hotspare_os::{prelude::*, wait};
use std::time::Duration;

/// Waits for at most `limit`. Fails if a change is still pending, or if it cannot take effect.
pub fn wait(limit: Duration) -> Result {
    let attempt = || {
        let snapshot = Snapshot::collect_with_details().with_exit(Exit::TempFail)?;
        ensure_nothing_is_pending(&snapshot)?;
        Ok(assess(&snapshot).grade())
    };
    let is_final = |result: &Result<Protection>| match result {
        Ok(grade) => *grade == Protection::Protected,
        Err(failure) => failure.exit != Exit::TempFail,
    };
    wait::poll(limit, 500, attempt, is_final).map(drop)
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
