//! Read-only access to systemd's unit states. Units are started without the bus (see `docs/internals/design.md`).

use crate::unit::{ExecCommand, UnitStatus};
use serde::Deserialize;
use std::collections::BTreeSet;
use zbus::{OwnedObjectPath, Type, proxy};

/// An entry in systemd's list of jobs.
#[derive(Debug, Deserialize, Type)]
pub struct Job {
    pub id: u32,
    pub unit: String,
    pub job_type: String,
    pub state: String,
    pub path: OwnedObjectPath,
    pub unit_path: OwnedObjectPath,
}

/// Returns the units among `names` that have failed and have no pending job.
pub async fn failed(manager: &ManagerProxy<'_>, names: &[String]) -> zbus::Result<Vec<String>> {
    let units = manager.list_units_by_names(names).await?;
    let left = units
        .into_iter()
        .filter(|unit| unit.active_state == "failed" && unit.job == 0);
    Ok(left.map(|unit| unit.name).collect())
}

/// Returns the state of each unit under the requested name. systemd replies in request order but resolves aliases, such
/// as `mysql.service` to `mariadb.service`.
///
/// Each call costs systemd milliseconds, because it loads inactive units from disk.
pub async fn states(manager: &ManagerProxy<'_>, names: &[String]) -> zbus::Result<Vec<UnitStatus>> {
    let mut units = manager.list_units_by_names(names).await?;
    // systemd omits invalid names.
    if units.len() == names.len() {
        for (unit, name) in units.iter_mut().zip(names) {
            unit.name.clone_from(name);
        }
    }
    Ok(units)
}

/// Returns the units among `names` that are masked, missing or invalid.
pub async fn unloadable(manager: &ManagerProxy<'_>, names: &[String]) -> zbus::Result<Vec<String>> {
    let units = states(manager, names).await?;
    Ok(units
        .into_iter()
        .filter(|unit| unit.load_state != "loaded")
        .map(|unit| unit.name)
        .collect())
}

/// Returns the units among `names` that have failed, cannot be loaded, or wait for a restart after a failure.
pub async fn broken(manager: &ManagerProxy<'_>, names: &[String]) -> zbus::Result<Vec<String>> {
    let mut broken = Vec::new();
    if names.is_empty() {
        return Ok(broken);
    }

    for unit in manager.list_units_by_names(names).await? {
        let crashed = unit.sub_state.starts_with("auto-restart")
            && ServiceProxy::builder(manager.inner().connection())
                .path(unit.path)
                .build()
                .await?
                .result()
                .await?
                != "success";
        if crashed || unit.load_state != "loaded" || unit.active_state == "failed" {
            broken.push(unit.name);
        }
    }
    Ok(broken)
}

/// Returns the units among `names` that are not active.
pub async fn inactive(manager: &ManagerProxy<'_>, names: &[String]) -> zbus::Result<Vec<String>> {
    let units = states(manager, names).await?;
    Ok(units
        .into_iter()
        .filter(|unit| unit.active_state != "active")
        .map(|unit| unit.name)
        .collect())
}

/// Returns the unit for whose job the `job` of `unit` ultimately waits, which is `unit` itself if nothing precedes it.
pub async fn blocking_unit(manager: &ManagerProxy<'_>, unit: &str, mut job: u32) -> String {
    let mut unit = unit.to_owned();
    let mut visited = BTreeSet::new();
    // The call fails for a job that has just finished.
    while visited.insert(job)
        && let Ok(earlier) = manager.get_job_before(job).await
        && let Some(oldest) = earlier.into_iter().min_by_key(|job| job.id)
    {
        job = oldest.id;
        unit = oldest.unit;
    }
    unit
}

#[proxy(
    interface = "org.freedesktop.systemd1.Manager",
    default_service = "org.freedesktop.systemd1",
    default_path = "/org/freedesktop/systemd1"
)]
pub trait Manager {
    /// Enables systemd's signals.
    fn subscribe(&self) -> zbus::Result<()>;
    /// The object of a unit, loaded if need be.
    fn load_unit(&self, name: &str) -> zbus::Result<OwnedObjectPath>;
    /// The units of these names that are loaded, with their state.
    fn list_units_by_names(&self, names: &[String]) -> zbus::Result<Vec<UnitStatus>>;
    /// The jobs that must finish before this one can run.
    fn get_job_before(&self, id: u32) -> zbus::Result<Vec<Job>>;
    /// Emitted before and after a daemon reload.
    #[zbus(signal)]
    fn reloading(&self, active: bool) -> zbus::Result<()>;
}

#[proxy(
    interface = "org.freedesktop.systemd1.Unit",
    default_service = "org.freedesktop.systemd1"
)]
pub trait Unit {
    #[zbus(property)]
    fn active_state(&self) -> zbus::Result<String>;
    #[zbus(property)]
    fn inactive_exit_timestamp_monotonic(&self) -> zbus::Result<u64>;
    #[zbus(property)]
    fn active_enter_timestamp_monotonic(&self) -> zbus::Result<u64>;
    /// The units that are `PartOf=` this one.
    #[zbus(property(emits_changed_signal = "false"))]
    fn consists_of(&self) -> zbus::Result<Vec<String>>;
    #[zbus(property(emits_changed_signal = "false"))]
    fn on_failure(&self) -> zbus::Result<Vec<String>>;
    #[zbus(property(emits_changed_signal = "false"))]
    fn requires(&self) -> zbus::Result<Vec<String>>;
    #[zbus(property(emits_changed_signal = "false"))]
    fn requisite(&self) -> zbus::Result<Vec<String>>;
    #[zbus(property(emits_changed_signal = "false"))]
    fn binds_to(&self) -> zbus::Result<Vec<String>>;
    #[zbus(property(emits_changed_signal = "false"))]
    fn wants(&self) -> zbus::Result<Vec<String>>;
    #[zbus(property(emits_changed_signal = "false"))]
    fn triggers(&self) -> zbus::Result<Vec<String>>;
    #[zbus(property(emits_changed_signal = "false"))]
    fn part_of(&self) -> zbus::Result<Vec<String>>;
    #[zbus(property(emits_changed_signal = "false"))]
    fn after(&self) -> zbus::Result<Vec<String>>;
}

#[proxy(
    interface = "org.freedesktop.systemd1.Service",
    default_service = "org.freedesktop.systemd1"
)]
pub trait Service {
    /// How long `Restart=` waits before it starts the service again, in microseconds (systemd 254).
    #[zbus(property(emits_changed_signal = "false"), name = "RestartUSecNext")]
    fn restart_usec_next(&self) -> zbus::Result<u64>;
    /// The result of the last invocation, such as "success", "exit-code" or "timeout".
    #[zbus(property)]
    fn result(&self) -> zbus::Result<String>;
    #[zbus(property)]
    fn exec_main_status(&self) -> zbus::Result<i32>;
    #[zbus(property(emits_changed_signal = "false"), name = "Type")]
    fn service_type(&self) -> zbus::Result<String>;
    #[zbus(property(emits_changed_signal = "false"))]
    fn remain_after_exit(&self) -> zbus::Result<bool>;
    #[zbus(property(emits_changed_signal = "false"))]
    fn exec_stop(&self) -> zbus::Result<Vec<ExecCommand>>;
    #[zbus(property(emits_changed_signal = "false"))]
    fn exec_stop_post(&self) -> zbus::Result<Vec<ExecCommand>>;
    /// The current cgroup; empty if the service has no processes.
    #[zbus(property(emits_changed_signal = "false"))]
    fn control_group(&self) -> zbus::Result<String>;
    /// The slice that the next invocation will use.
    #[zbus(property(emits_changed_signal = "false"))]
    fn slice(&self) -> zbus::Result<String>;
}
