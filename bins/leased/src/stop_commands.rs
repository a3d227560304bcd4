//! Watches for oneshot services whose stop commands have not finished.
//!
//! Killing does not undo such a service. Whatever it has set up remains, and usually makes its next start fail.

use crate::bus::{GroupEvent, WatchedGroup};
use futures_util::StreamExt;
use futures_util::stream::select_all;
use hotspare_bus::systemd::{ManagerProxy, ServiceProxy, UnitProxy};
use hotspare_core::GroupId;
use hotspare_core::eligibility::{Cause, EligibilityImpact, Reason};
use std::time::Duration;
use tokio::sync::mpsc::Sender;
use zbus::proxy::CacheProperties;

/// The polling interval while there is a problem. systemd may unload a unit that was reset without signalling that.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The exit status of a command that systemd could not move into its cgroup (systemd.exec(5)).
const EXIT_CGROUP: i32 = 219;

struct Oneshot {
    name: String,
    unit: UnitProxy<'static>,
    service: ServiceProxy<'static>,
}

impl Oneshot {
    /// Describes an unfinished stop. A command that ran and reported an error counts as finished.
    async fn problem(&self) -> zbus::Result<Option<Reason>> {
        let Oneshot { name, unit, service } = self;
        match unit.active_state().await?.as_str() {
            "deactivating" => return Ok(Some(Reason::new(Cause::StopIncomplete, format!("{name} is still stopping")))),
            "failed" => {}
            _ => return Ok(None),
        }
        let had_started =
            unit.active_enter_timestamp_monotonic().await? >= unit.inactive_exit_timestamp_monotonic().await?;
        let result = service.result().await?;
        let commands = [service.exec_stop().await?, service.exec_stop_post().await?].concat();
        let was_interrupted = matches!(result.as_str(), "signal" | "resources" | "timeout" | "oom-kill")
            || commands.iter().any(|(.., status)| *status == EXIT_CGROUP);
        let (effect, what) = match had_started {
            _ if commands.is_empty() => return Ok(None),
            true if was_interrupted => (EligibilityImpact::Ineligible, format!("did not finish ({result})")),
            // systemd skips `ExecStop=` after a failed start, which may or may not have set something up.
            false if result == "signal" => (EligibilityImpact::LastResort, "was skipped after a killed start".into()),
            _ => return Ok(None),
        };
        let text = format!("the stop command of {name} {what}; run it manually, then: systemctl reset-failed {name}");
        Ok(Some(Reason { effect, ..Reason::new(Cause::StopIncomplete, text) }))
    }
}

async fn oneshots(manager: &ManagerProxy<'static>, item: &WatchedGroup) -> zbus::Result<Vec<Oneshot>> {
    let connection = manager.inner().connection();
    let listed = item.units.iter().filter(|unit| !unit.starts_with("cluster-") && !unit.starts_with("hotspare"));
    let mut names: Vec<String> = listed.cloned().collect();
    names.extend(crate::strays::dependencies(manager, item).await?);
    names.retain(|name| name.ends_with(".service"));
    let mut found = Vec::new();
    for name in names {
        let path = manager.load_unit(&name).await?;
        let service =
            ServiceProxy::builder(connection).path(path.clone()).cache_properties(CacheProperties::No).build().await?;
        if service.remain_after_exit().await? && service.service_type().await? == "oneshot" {
            let unit = UnitProxy::builder(connection).path(path).cache_properties(CacheProperties::No).build().await?;
            found.push(Oneshot { name, unit, service });
        }
    }
    Ok(found)
}

/// Reports the unfinished stops now and on every change.
///
/// # Errors
/// Fails if systemd cannot be queried.
pub async fn follow(
    manager: ManagerProxy<'static>,
    item: WatchedGroup,
    changes: Sender<(GroupId, GroupEvent)>,
) -> zbus::Result<()> {
    let mut reloads = manager.receive_reloading().await?;
    loop {
        let services = oneshots(&manager, &item).await?;
        let mut streams = Vec::new();
        for service in &services {
            let unit = UnitProxy::builder(manager.inner().connection()).path(manager.load_unit(&service.name).await?);
            streams.push(unit.build().await?.receive_active_state_changed().await);
        }
        let mut any = select_all(streams);
        loop {
            let mut reasons = Vec::new();
            for service in &services {
                reasons.extend(service.problem().await?);
            }
            let has_problem = !reasons.is_empty();
            if changes.send((item.group, GroupEvent::IncompleteStops(reasons))).await.is_err() {
                return Ok(());
            }
            tokio::select! {
                Some(_) = any.next() => {}
                () = tokio::time::sleep(RECHECK_INTERVAL), if has_problem => {}
                reload = reloads.next() => match reload {
                    Some(_) => break,
                    None => return Ok(()),
                },
            }
        }
    }
}
