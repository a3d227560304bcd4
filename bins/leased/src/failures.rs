//! Detects units that failed while this daemon was down or failover was paused (H9).

use crate::events::{GroupEvent, WatchedGroup};
use crate::services::follower::last_invocation;
use crate::strays::{dependencies, failed_members};
use hotspare_bus::systemd::{self, ManagerProxy};
use hotspare_core::GroupId;
use std::collections::BTreeSet;
use tokio::sync::mpsc::Sender;

/// Checks the pending groups and reports their failed units.
///
/// # Errors
/// Fails if systemd cannot be queried. Unchecked groups stay pending.
pub async fn check(
    manager: &ManagerProxy<'static>,
    watched: &[WatchedGroup],
    changes: &Sender<(GroupId, GroupEvent)>,
    pending_checks: &mut BTreeSet<GroupId>,
) -> zbus::Result<()> {
    while let Some(group) = pending_checks.first().copied() {
        let item = watched.iter().find(|item| item.group == group);
        let (name, units) = item.map_or(("", &[][..]), |item| (&item.name, &item.units));
        let mut failed = systemd::failed(manager, units).await?;
        if let Some(item) = item.filter(|_| units.iter().any(|unit| unit.ends_with(".target"))) {
            failed.extend(failed_members(manager, &dependencies(manager, item).await?).await?);
        }
        for unit in failed
            .clone()
            .iter()
            .filter(|unit| unit.ends_with(".service"))
        {
            if last_invocation(manager, unit).await?.was_stopped() {
                failed.retain(|other| other != unit);
            }
        }
        pending_checks.remove(&group);
        if failed.is_empty() {
            tracing::info!("{name}: no unit of the group is in the failed state");
        } else {
            let failed = failed.join(", ");
            tracing::warn!("{name}: {failed} failed and has not been restarted");
            let _ = changes.send((group, GroupEvent::Failed(failed))).await;
        }
    }
    Ok(())
}
