//! Detects units that failed while this daemon was down or failover was paused (H9).

use super::strays::{dependencies, failed_members};
use super::subscription::Manager;
use super::{Outcome, WatchedGroup};
use crate::events::GroupEvent;
use crate::services::failure::FailureReport;
use hotspare_bus::systemd;

/// Reports the failed units of a group.
pub async fn check(manager: &Manager, group: &WatchedGroup) -> Outcome {
    let mut failed = systemd::failed(manager, &group.units).await?;
    if group.units.iter().any(|unit| unit.ends_with(".target")) {
        failed.extend(failed_members(manager, &dependencies(manager, group).await?).await?);
    }
    for unit in failed
        .clone()
        .iter()
        .filter(|unit| unit.ends_with(".service"))
    {
        if super::services::query(manager, unit)
            .await?
            .last_invocation()
            .was_stopped()
        {
            failed.retain(|other| other != unit);
        }
    }

    let name = &group.config.name;
    if failed.is_empty() {
        tracing::info!("{name}: no unit of the group is in the failed state");
    } else {
        let failed = FailureReport::of_units(failed);
        tracing::warn!("{name}: {} failed and has not been restarted", failed.text);
        group.report(GroupEvent::Failed(failed)).await?;
    }
    Ok(())
}
