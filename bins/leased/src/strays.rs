//! Detects units that run outside the gate's control: on a standby, or outside the group's slice on the primary. A
//! privileged service stops or moves them (`hotspare_local::strays`).

use crate::events::{GroupEvent, Strays, WatchedGroup};
use futures_util::StreamExt;
use futures_util::stream::select_all;
use hotspare_bus::systemd::{self, ManagerProxy, ServiceProxy, UnitProxy};
use hotspare_config::is_own_unit;
use hotspare_core::GroupId;
use hotspare_daemon::cgroup;
use std::time::Duration;
use tokio::sync::mpsc::Sender;
use zbus::proxy::CacheProperties;

/// Idle polling interval, because no signal reports leftover processes. It grows with the number of groups, as each
/// scan costs systemd about 10 ms.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
const INTERVAL_PER_GROUP: Duration = Duration::from_millis(200);
/// Delay after a state change and before a confirming scan, because a unit may be stopping.
const SETTLE_TIME: Duration = Duration::from_secs(1);

impl Strays {
    pub fn is_empty(&self) -> bool {
        self.running.is_empty() && self.outside.is_empty()
    }

    fn and(&self, other: &Strays) -> Strays {
        Strays {
            running: &self.running & &other.running,
            outside: &self.outside & &other.outside,
            starting: &self.starting & &other.starting,
            stopping: &self.stopping & &other.stopping,
            timers: self.timers.clone(),
            stopped: &self.stopped & &other.stopped,
        }
    }
}

/// Returns the interval at which each of so many `groups` polls systemd.
pub fn idle_interval(groups: u32) -> Duration {
    IDLE_INTERVAL.max(INTERVAL_PER_GROUP * groups)
}

/// Reports unit states until the connection closes.
///
/// # Errors
/// Fails if systemd cannot be queried.
pub async fn follow(
    manager: ManagerProxy<'static>,
    item: WatchedGroup,
    groups: u32,
    changes: Sender<(GroupId, GroupEvent)>,
) -> zbus::Result<()> {
    let mut reloads = manager.receive_reloading().await?;
    let mut streams = Vec::new();
    for name in &item.units {
        let path = manager.load_unit(name).await?;
        let unit = UnitProxy::builder(manager.inner().connection())
            .path(path)
            .build()
            .await?;
        let name = name.clone();
        streams.push(
            unit.receive_active_state_changed()
                .await
                .map(move |change| (name.clone(), change)),
        );
    }
    request_reconcile();
    let rarely = idle_interval(groups);
    let (mut any, mut before, mut reported) =
        (select_all(streams), Strays::default(), Strays::default());
    loop {
        let found = scan(&manager, &item).await?;
        let strays = found.and(&before);
        if strays != reported {
            reported = strays.clone();
            if changes
                .send((item.group, GroupEvent::Strays(strays)))
                .await
                .is_err()
            {
                return Ok(());
            }
        }
        let again = if found == before { rarely } else { SETTLE_TIME };
        before = found;
        let goes_on = tokio::select! {
            change = any.next() => match change {
                Some((unit, state)) => {
                    let active = state.get().await.is_ok_and(|state| state == "active" || state == "reloading");
                    changes.send((item.group, GroupEvent::UnitState { unit, active })).await.is_ok()
                }
                None => false,
            },
            reload = reloads.next() => reload.inspect(|_| request_reconcile()).is_some(),
            () = tokio::time::sleep(again) => continue,
        };
        if !goes_on {
            return Ok(());
        }
        tokio::time::sleep(SETTLE_TIME).await;
    }
}

/// Has the groups compared with the units that systemd has loaded.
pub fn request_reconcile() {
    if let Err(error) = hotspare_local::strays::reconcile_request().set() {
        tracing::error!("cannot trigger hotspare-reconcile.service: {error}");
    }
}

/// Returns the units that stop with the role although the configuration does not list them.
pub async fn dependencies(
    manager: &ManagerProxy<'_>,
    item: &WatchedGroup,
) -> zbus::Result<Vec<String>> {
    let path = manager.load_unit(&item.target).await?;
    let target = UnitProxy::builder(manager.inner().connection()).path(path);
    let mut units = target
        .cache_properties(CacheProperties::No)
        .build()
        .await?
        .consists_of()
        .await?;
    units.retain(|unit| !is_own_unit(unit) && !item.units.contains(unit));
    Ok(units)
}

/// Returns the failed dependencies whose generated `OnFailure=` fails the role.
pub async fn failed_members(
    manager: &ManagerProxy<'_>,
    dependencies: &[String],
) -> zbus::Result<Vec<String>> {
    let mut members = Vec::new();
    if dependencies.is_empty() {
        return Ok(members);
    }
    for name in systemd::failed(manager, dependencies).await? {
        let unit =
            UnitProxy::builder(manager.inner().connection()).path(manager.load_unit(&name).await?);
        let then = unit
            .cache_properties(CacheProperties::No)
            .build()
            .await?
            .on_failure()
            .await?;
        members.extend(
            then.iter()
                .any(|unit| unit.starts_with("hotspare-giveup@"))
                .then_some(name),
        );
    }
    Ok(members)
}

async fn scan(manager: &ManagerProxy<'static>, item: &WatchedGroup) -> zbus::Result<Strays> {
    let slice = format!("cluster-{}.slice", item.name);
    let within = cgroup::slice_directory(&slice);
    let dependencies = dependencies(manager, item).await?;
    let all = [item.units.as_slice(), &dependencies].concat();
    let [running, starting, stopping] = systemd::active(manager, &all).await?;
    let is_active = |unit: &String| {
        running.contains(unit) && !starting.contains(unit) && !stopping.contains(unit)
    };
    let mut found = Strays {
        stopped: item
            .units
            .iter()
            .filter(|unit| !is_active(unit))
            .cloned()
            .collect(),
        starting,
        stopping,
        running,
        timers: all
            .iter()
            .filter(|unit| unit.ends_with(".timer"))
            .cloned()
            .collect(),
        ..Strays::default()
    };
    found.running.extend(
        hotspare_local::strays::units_in(&within)
            .filter(|unit| cgroup::populated(&within.join(unit))),
    );
    found
        .stopped
        .extend(failed_members(manager, &dependencies).await?);
    for name in all.iter().filter(|unit| unit.ends_with(".service")) {
        let path = manager.load_unit(name).await?;
        let service = ServiceProxy::builder(manager.inner().connection()).path(path);
        let service = service
            .cache_properties(CacheProperties::No)
            .build()
            .await?;
        let directory = cgroup::unit_directory(&service.control_group().await?)
            .filter(|directory| cgroup::populated(directory));
        let moved = directory
            .as_ref()
            .is_some_and(|directory| !directory.starts_with(&within));
        if moved || service.slice().await? != slice {
            found.outside.insert(name.clone());
        }
        if directory.is_some() {
            found.running.insert(name.clone());
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requires_two_consecutive_observations() {
        let of = |running: &[&str]| Strays {
            running: running.iter().map(|unit| (*unit).into()).collect(),
            ..Strays::default()
        };
        assert_eq!(
            of(&["web.service"]).and(&Strays::default()),
            Strays::default()
        );
        assert_eq!(
            of(&["db.service", "web.service"]).and(&of(&["web.service"])),
            of(&["web.service"])
        );
    }
}
