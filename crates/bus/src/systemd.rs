//! Read-only access to systemd's unit states. Units are started without the bus (see `docs/internals/design.md`).

use std::collections::BTreeSet;
use zbus::OwnedObjectPath;
use zbus::proxy;

/// Name, description, load state, active state, sub-state, followed unit, path, job, its type, its path.
type UnitLine = (
    String,
    String,
    String,
    String,
    String,
    String,
    OwnedObjectPath,
    u32,
    String,
    OwnedObjectPath,
);

/// ID, unit, type, state, path and the unit's path.
type JobLine = (
    u32,
    String,
    String,
    String,
    OwnedObjectPath,
    OwnedObjectPath,
);

/// Path, arguments, whether failure is ignored, four timestamps, PID, exit code and exit status.
type CommandLine = (String, Vec<String>, bool, u64, u64, u64, u64, u32, i32, i32);

/// Returns the units among `names` that have failed and have no pending job.
///
/// # Errors
/// Fails if systemd cannot be queried.
pub async fn failed(manager: &ManagerProxy<'_>, names: &[String]) -> zbus::Result<Vec<String>> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let units = manager.list_units_by_names(&names).await?;
    let left = units
        .into_iter()
        .filter(|unit| unit.3 == "failed" && unit.7 == 0);
    Ok(left.map(|unit| unit.0).collect())
}

/// Returns the units among `names` that are active or in transition, then the activating and the deactivating ones.
/// Each call costs
/// systemd milliseconds, because it loads inactive units from disk.
///
/// # Errors
/// Fails if systemd cannot be queried.
pub async fn active(
    manager: &ManagerProxy<'_>,
    names: &[String],
) -> zbus::Result<[BTreeSet<String>; 3]> {
    let units = states(manager, names).await?;
    let of = |wanted: fn(&str) -> bool| {
        units
            .iter()
            .filter(|unit| wanted(&unit.2))
            .map(|unit| unit.0.clone())
            .collect()
    };
    Ok([
        of(|state| !matches!(state, "inactive" | "failed")),
        of(|state| state == "activating"),
        of(|state| state == "deactivating"),
    ])
}

/// Returns the load state and active state of each name. systemd replies in request order but resolves aliases, such as
/// `mysql.service` to `mariadb.service`.
async fn states(
    manager: &ManagerProxy<'_>,
    names: &[String],
) -> zbus::Result<Vec<(String, String, String)>> {
    let asked: Vec<&str> = names.iter().map(String::as_str).collect();
    let units = manager.list_units_by_names(&asked).await?;
    let same = units.len() == names.len(); // systemd omits invalid names
    let named = units.into_iter().enumerate();
    Ok(named
        .map(|(n, unit)| (if same { names[n].clone() } else { unit.0 }, unit.2, unit.3))
        .collect())
}

/// Returns the units among `names` that are masked, missing or invalid.
///
/// # Errors
/// Fails if systemd cannot be queried.
pub async fn unloadable(manager: &ManagerProxy<'_>, names: &[String]) -> zbus::Result<Vec<String>> {
    let units = states(manager, names).await?;
    Ok(units
        .into_iter()
        .filter(|unit| unit.1 != "loaded")
        .map(|unit| unit.0)
        .collect())
}

/// Returns the units among `names` that have failed, cannot be loaded, or wait for a restart after a failure.
///
/// # Errors
/// Fails if systemd cannot be queried.
pub async fn broken(manager: &ManagerProxy<'_>, names: &[String]) -> zbus::Result<Vec<String>> {
    let mut broken = Vec::new();
    if names.is_empty() {
        return Ok(broken);
    }
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for (name, _, load, active, sub, _, path, ..) in manager.list_units_by_names(&names).await? {
        let crashed = sub.starts_with("auto-restart")
            && ServiceProxy::builder(manager.inner().connection())
                .path(path)
                .build()
                .await?
                .result()
                .await?
                != "success";
        if crashed || load != "loaded" || active == "failed" {
            broken.push(name);
        }
    }
    Ok(broken)
}

/// Returns the units among `names` that are not active.
///
/// # Errors
/// Fails if systemd cannot be queried.
pub async fn inactive(manager: &ManagerProxy<'_>, names: &[String]) -> zbus::Result<Vec<String>> {
    let units = states(manager, names).await?;
    Ok(units
        .into_iter()
        .filter(|unit| unit.2 != "active")
        .map(|unit| unit.0)
        .collect())
}

/// Returns the unit for whose job the `job` of `unit` ultimately waits, which is `unit` itself if nothing precedes it.
pub async fn blocking_unit(manager: &ManagerProxy<'_>, unit: &str, mut job: u32) -> String {
    let mut unit = unit.to_owned();
    let mut visited = BTreeSet::new();
    // The call fails for a job that has just finished.
    while visited.insert(job)
        && let Ok(earlier) = manager.get_job_before(job).await
        && let Some(oldest) = earlier.into_iter().min_by_key(|line| line.0)
    {
        (job, unit, ..) = oldest;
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
    fn list_units_by_names(&self, names: &[&str]) -> zbus::Result<Vec<UnitLine>>;
    /// The jobs that must finish before this one can run.
    fn get_job_before(&self, id: u32) -> zbus::Result<Vec<JobLine>>;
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
    fn sub_state(&self) -> zbus::Result<String>;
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
    fn exec_stop(&self) -> zbus::Result<Vec<CommandLine>>;
    #[zbus(property(emits_changed_signal = "false"))]
    fn exec_stop_post(&self) -> zbus::Result<Vec<CommandLine>>;
    /// The current cgroup; empty if the service has no processes.
    #[zbus(property(emits_changed_signal = "false"))]
    fn control_group(&self) -> zbus::Result<String>;
    /// The slice that the next invocation will use.
    #[zbus(property(emits_changed_signal = "false"))]
    fn slice(&self) -> zbus::Result<String>;
}
