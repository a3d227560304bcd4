//! Detects units that run outside the gate's control: on a standby, or outside the group's slice on the primary. A
//! privileged service stops or moves them (`hotspare_ipc::strays`).

use super::subscription::{Change, Manager, Subscription, load_unit, service_at};
use super::{Outcome, Watched, WatchedGroup};
use crate::events::{GroupEvent, Strays};
use hotspare_bus::systemd;
use hotspare_config::is_own_unit;
use hotspare_daemon::cgroup;
use std::collections::BTreeSet;
use std::time::Duration;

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

    fn and(&self, other: &Self) -> Self {
        Self {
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
pub async fn observe(manager: Manager, group: Watched, interval: Duration) -> Outcome {
    let mut subscription = Subscription::new(&manager).await?;
    for name in &group.units {
        subscription.watch(&manager, name).await?;
    }

    let mut before = Strays::default();
    let mut reported = Strays::default();
    loop {
        let populated = populated_units(&group);
        let found = scan(&manager, &group, &populated).await?;
        let strays = found.and(&before);
        if strays != reported {
            reported = strays.clone();
            group.report(GroupEvent::Strays(strays)).await?;
        }

        let is_settled = found == before;
        before = found;
        let unsignalled = async {
            tokio::time::sleep(if is_settled { interval } else { SETTLE_TIME }).await;
            // Listed units signal their changes, so a scan finds nothing new while they explain the slice.
            while is_settled
                && before.outside.is_empty()
                && before.running.is_subset(&populated)
                && before.stopped.iter().all(|unit| group.units.contains(unit))
                && populated_units(&group) == populated
                && dependencies(&manager, &group)
                    .await
                    .is_ok_and(|it| it.is_empty())
            {
                tokio::time::sleep(interval).await;
            }
        };
        let change = tokio::select! {
            change = subscription.next() => change,
            () = unsignalled => continue,
        };
        if let Change::State(unit, state) = change? {
            let active = state == "active" || state == "reloading";
            group.report(GroupEvent::UnitState { unit, active }).await?;
        }
        tokio::time::sleep(SETTLE_TIME).await;
    }
}

/// Requests one reconciliation for all groups, now and after each reload.
pub async fn reconcile_after_reloads(manager: Manager) -> Outcome {
    let mut subscription = Subscription::new(&manager).await?;
    loop {
        request_reconcile();
        while !matches!(subscription.next().await?, Change::Reloaded) {}
    }
}

/// Has the groups compared with the units that systemd has loaded.
pub fn request_reconcile() {
    if let Err(error) = hotspare_ipc::strays::reconcile_request().set() {
        tracing::error!("cannot trigger hotspare-reconcile.service: {error}");
    }
}

/// Returns the units that stop with the role although the configuration does not list them.
pub async fn dependencies(manager: &Manager, group: &WatchedGroup) -> Outcome<Vec<String>> {
    let mut units = load_unit(manager, &group.target)
        .await?
        .consists_of()
        .await?;
    units.retain(|unit| !is_own_unit(unit) && !group.units.contains(unit));
    Ok(units)
}

/// Returns the failed dependencies whose generated `OnFailure=` fails the role.
pub async fn failed_members(manager: &Manager, dependencies: &[String]) -> Outcome<Vec<String>> {
    let mut members = Vec::new();
    if dependencies.is_empty() {
        return Ok(members);
    }
    for name in systemd::failed(manager, dependencies).await? {
        let handlers = load_unit(manager, &name).await?.on_failure().await?;
        members.extend(
            handlers
                .iter()
                .any(|unit| unit.starts_with("hotspare-giveup@"))
                .then_some(name),
        );
    }
    Ok(members)
}

/// Returns the units that have processes in the group's slice.
fn populated_units(group: &WatchedGroup) -> BTreeSet<String> {
    let slice = cgroup::slice_directory(&group.slice());
    hotspare_ipc::strays::units_in(&slice)
        .filter(|unit| cgroup::populated(&slice.join(unit)))
        .collect()
}

async fn scan(
    manager: &Manager,
    group: &WatchedGroup,
    populated: &BTreeSet<String>,
) -> Outcome<Strays> {
    let slice = group.slice();
    let within = cgroup::slice_directory(&slice);
    let dependencies = dependencies(manager, group).await?;
    let all = [group.units.as_slice(), &dependencies].concat();

    let mut found = Strays {
        running: populated.clone(),
        stopped: group.units.iter().cloned().collect(),
        timers: all
            .iter()
            .filter(|unit| unit.ends_with(".timer"))
            .cloned()
            .collect(),
        ..Strays::default()
    };
    let states = systemd::states(manager, &all).await?;
    for unit in &states {
        match unit.active_state.as_str() {
            "inactive" | "failed" => continue,
            "activating" => found.starting.insert(unit.name.clone()),
            "deactivating" => found.stopping.insert(unit.name.clone()),
            _ => found.stopped.remove(&unit.name),
        };
        found.running.insert(unit.name.clone());
    }
    found
        .stopped
        .extend(failed_members(manager, &dependencies).await?);

    for unit in states
        .into_iter()
        .filter(|it| it.name.ends_with(".service"))
    {
        let service = service_at(manager, unit.path).await?;
        let directory = cgroup::unit_directory(&service.control_group().await?)
            .filter(|directory| cgroup::populated(directory));
        let moved = directory
            .as_ref()
            .is_some_and(|directory| !directory.starts_with(&within));
        if moved || service.slice().await? != slice {
            found.outside.insert(unit.name.clone());
        }
        if directory.is_some() {
            found.running.insert(unit.name);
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
