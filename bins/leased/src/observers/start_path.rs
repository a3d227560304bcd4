//! Polls for evidence that a standby could start its role: it can write a trigger, systemd responds, and no unit would
//! fail or block the start.
//!
//! The findings are reported, but never restrict the node. A takeover needs no D-Bus, and an attempt can still succeed.
//! The exception is a job of the boot that the group would wait for, because another node may be able to serve at once.

use super::strays::request_reconcile;
use super::subscription::{Manager, Subscription, load_unit};
use super::{Outcome, Watched, WatchedGroup, health};
use crate::events::{GroupEvent, StartEvidence};
use hotspare_bus::systemd;
use hotspare_bus::unit::UnitStatus;
use hotspare_core::Timestamp;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_daemon::clock;
use hotspare_os::paths;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;
use tokio::time::Instant;

/// How late an answer may be. It allows for a reload of a busy systemd, and for a restart of the bus.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// A job that has been queued for this long blocks the units that are ordered after it.
const JOB_TIMEOUT: Duration = Duration::from_secs(15);
const BOOT_TARGET: &str = "multi-user.target";
const START_CHECK_TIMER: &str = "hotspare-doctor.timer";
const START_CHECK_SERVICE: &str = "hotspare-doctor.service";

impl StartEvidence {
    pub fn reason(&self, now: Timestamp) -> Option<Reason> {
        if now.any_past(self.expires) {
            return Some(blocked(
                "systemd does not respond over D-Bus (systemctl status dbus; journalctl -b _PID=1)",
            ));
        }
        self.problem.clone()
    }
}

fn blocked(text: impl Into<String>) -> Reason {
    Reason::new(Cause::StartBlocked, text)
}

/// The dependencies of a unit, which change only with a reload.
#[derive(Default)]
struct Dependencies {
    required: Vec<String>,
    /// These must be active already, unless another unit starts them.
    requisites: Vec<String>,
    after: Vec<String>,
    /// The unit belongs to a primary role, so its state is left over from an earlier lease term.
    is_member: bool,
    /// That role is of a group that may fail over to another node.
    is_foreign: bool,
}

struct UnitState {
    load: String,
    /// A service that keeps crashing during its start counts as failed.
    active: String,
    /// The ID of its job, and when that was first seen.
    job: Option<(u32, Instant)>,
}

/// The units that a start of the primary target involves.
#[derive(Default)]
struct StartGraph {
    dependencies: BTreeMap<String, Dependencies>,
    states: BTreeMap<String, UnitState>,
    /// For each unit with a job, the unit whose job that one ultimately waits for.
    blockers: BTreeMap<String, String>,
}

impl StartGraph {
    fn is_active(&self, unit: &str) -> bool {
        self.states
            .get(unit)
            .is_some_and(|state| state.active == "active")
    }

    /// Members count even while they run, so that a primary's result is valid as soon as it becomes a standby.
    fn would_start(&self, unit: &str) -> bool {
        !self.is_active(unit) || self.is_member(unit)
    }

    /// Returns `target` and everything that its start requires.
    fn required<'a>(&'a self, target: &'a str) -> BTreeSet<&'a str> {
        let mut found = BTreeSet::new();
        let mut pending = vec![target];
        while let Some(unit) = pending.pop() {
            if found.insert(unit) && self.would_start(unit) {
                pending.extend(
                    self.dependencies
                        .get(unit)
                        .iter()
                        .flat_map(|it| &it.required)
                        .map(String::as_str),
                );
            }
        }
        found
    }

    /// Returns the other units for whose jobs the `required` ones would wait.
    fn awaited(&self, required: &BTreeSet<&str>) -> BTreeSet<&str> {
        let starting = required.iter().filter(|unit| self.would_start(unit));
        let after = starting
            .filter_map(|unit| self.dependencies.get(*unit))
            .flat_map(|it| it.after.iter().chain(&it.requisites));
        after
            .map(String::as_str)
            .filter(|unit| !self.is_member(unit))
            .collect()
    }

    fn is_member(&self, unit: &str) -> bool {
        self.dependencies.get(unit).is_some_and(|it| it.is_member)
    }

    /// Updates all states. Once the dependencies are known, this takes one call.
    async fn refresh(&mut self, manager: &Manager, group: &WatchedGroup) -> Outcome {
        let target = &group.target;
        self.blockers.clear();
        let mut queried = BTreeSet::new();
        loop {
            let required = self.required(target);
            let all = self
                .awaited(&required)
                .into_iter()
                .chain(required)
                .chain([START_CHECK_TIMER, START_CHECK_SERVICE]);
            let all = all.chain(group.standby.first().map(String::as_str));
            let names: Vec<String> = all
                .map(str::to_owned)
                .filter(|unit| queried.insert(unit.clone()))
                .collect();
            if !names.is_empty() {
                for unit in manager.list_units_by_names(&names).await? {
                    self.record(manager, unit).await;
                }
                continue;
            }

            let is_new =
                |unit: &&str| !unit.ends_with(".slice") && !self.dependencies.contains_key(*unit);
            let requisites = self
                .dependencies
                .values()
                .flat_map(|it| &it.requisites)
                .map(String::as_str);
            let new: Vec<String> = self
                .required(target)
                .into_iter()
                .chain(requisites)
                .filter(is_new)
                .map(str::to_owned)
                .collect();
            if new.is_empty() {
                return Ok(());
            }
            for unit in new {
                let dependencies = query_dependencies(manager, &unit, group).await?;
                self.dependencies.insert(unit, dependencies);
            }
        }
    }

    async fn record(&mut self, manager: &Manager, unit: UnitStatus) {
        let previous = self.states.get(&unit.name);
        let had_failed = previous.is_some_and(|state| state.active == "failed");
        let mut active = unit.active_state;
        if unit.sub_state.starts_with("auto-restart") || had_failed && active == "activating" {
            active = "failed".into();
        }

        let known = previous
            .and_then(|state| state.job)
            .filter(|(id, _)| *id == unit.job);
        let job = known.or((unit.job != 0).then(|| (unit.job, Instant::now())));
        if job.is_some() {
            self.blockers.insert(
                unit.name.clone(),
                systemd::blocking_unit(manager, &unit.name, unit.job).await,
            );
        }
        self.states.insert(
            unit.name,
            UnitState {
                load: unit.load_state,
                active,
                job,
            },
        );
    }

    /// Returns a unit whose pending job a start of `target` would wait for.
    fn awaited_job(&self, target: &str) -> Option<&String> {
        self.awaited(&self.required(target))
            .into_iter()
            .find_map(|unit| self.blockers.get(unit))
    }

    /// Describes why a required unit cannot start.
    fn defect(&self, unit: &str) -> Option<Reason> {
        let state = self.states.get(unit)?;
        let cause = match (state.load.as_str(), state.active.as_str()) {
            ("loaded", "failed") if !self.is_member(unit) => "has failed",
            ("loaded", _) => return None,
            ("masked", _) => "is masked",
            _ => "is not installed or invalid",
        };
        let reason = blocked(format!("the group requires {unit}, which {cause}"));
        Some(reason.with_command(format!("systemctl status {unit}")))
    }

    /// Describes the first obstacle. [`super::standby`] reports the `listed` units.
    fn problem(&self, target: &str, listed: &[String], now: Instant) -> Option<Reason> {
        let required = self.required(target);
        let broken = required
            .iter()
            .filter(|unit| !listed.iter().any(|it| it == *unit))
            .find_map(|unit| self.defect(unit));

        let starting = required.iter().filter(|unit| self.would_start(unit));
        let mut requisites = starting
            .filter_map(|unit| self.dependencies.get(*unit))
            .flat_map(|it| &it.requisites);
        let foreign = requisites
            .clone()
            .find(|unit| self.dependencies.get(*unit).is_some_and(|it| it.is_foreign));
        let foreign = foreign.map(|unit| {
            blocked(format!(
                "the group requires {unit}, but lacks `follows` for that unit's group"
            ))
        });
        let stopped = requisites.find(|unit| {
            !self.is_active(unit) && !self.is_member(unit) && !required.contains(unit.as_str())
        });
        let stopped = stopped.map(|unit| {
            blocked(format!("the group requires {unit} to be active"))
                .with_command(format!("systemctl start {unit}"))
        });

        let job = |unit: &str| self.states.get(unit)?.job;
        let is_stuck = |unit: &&str| job(unit).is_some_and(|(_, since)| now >= since + JOB_TIMEOUT);
        let stuck = self.awaited(&required).into_iter().find(is_stuck);
        let stuck = stuck.map(|unit| self.blockers.get(unit).map_or(unit, String::as_str));
        let stuck = stuck.map(|unit| {
            blocked(format!("a start would wait for the job of {unit}"))
                .with_command("systemctl list-jobs")
        });

        let is_scheduled = self.is_active(START_CHECK_TIMER) || job(START_CHECK_TIMER).is_some();
        let completes = self
            .states
            .get(START_CHECK_SERVICE)
            .is_some_and(|it| it.load == "loaded" && it.active != "failed");
        let unchecked = (!is_scheduled || !completes).then(|| {
            blocked("the start check does not run").with_command(format!(
                "systemctl start {START_CHECK_TIMER} {START_CHECK_SERVICE}"
            ))
        });

        broken.or(foreign).or(stopped).or(stuck).or(unchecked)
    }
}

async fn query_dependencies(
    manager: &Manager,
    name: &str,
    group: &WatchedGroup,
) -> Outcome<Dependencies> {
    let unit = load_unit(manager, name).await?;
    let mut required = unit.binds_to().await?;
    if name == group.target {
        // The target only wants the group's units, and none of them waits for it.
        required.extend(unit.wants().await?);
        return Ok(Dependencies {
            required,
            is_member: true,
            ..Dependencies::default()
        });
    }

    required.extend(unit.requires().await?);
    if [".socket", ".timer", ".path"]
        .iter()
        .any(|kind| name.ends_with(kind))
    {
        required.extend(unit.triggers().await?);
    }

    let role = unit
        .part_of()
        .await?
        .into_iter()
        .find(|whole| whole.starts_with("cluster-primary"));
    let is_member = role.is_some();
    let is_foreign = role != group.followed_target && role.is_some_and(|role| role != group.target);
    if is_member && name.ends_with(".target") {
        let wanted = [
            unit.wants().await?,
            unit.inner().get_property::<Vec<String>>("Upholds").await?,
        ]
        .concat();
        let states = manager.list_units_by_names(&wanted).await?;
        // A target may want a unit that is not installed.
        required.extend(
            states
                .into_iter()
                .filter(|unit| unit.load_state != "not-found")
                .map(|unit| unit.name),
        );
    }

    Ok(Dependencies {
        required,
        requisites: unit.requisite().await?,
        after: unit.after().await?,
        is_member,
        is_foreign,
    })
}

/// Creates a file, as the trigger and the gate do. The health monitor cannot report a full /run, where its findings are.
fn test_write(directory: &Path) -> Option<Reason> {
    let path = directory.join(".write-test");
    let written = std::fs::write(&path, "test").and(std::fs::remove_file(&path));
    written
        .err()
        .map(|error| blocked(format!("cannot write to {}: {error}", directory.display())))
}

/// Counts the polls since the start check last had a good result.
#[derive(Default)]
struct StartCheck {
    pending_polls: u32,
}

impl StartCheck {
    /// Has the check repeated at doubling intervals until it passes, because disks and files can appear late in a boot.
    fn poll(&mut self, group: &str) {
        let has_passed = health::is_checked(group) && health::start_problem(group).is_none();
        // The same service removes the flag of a repair whose group has moved away.
        let exists = |extension| hotspare_ipc::gate_files::file(group, extension).exists();
        self.pending_polls = if has_passed && (!exists("maintenance") || exists("open")) {
            0
        } else {
            self.pending_polls.saturating_add(1)
        };
        if self.pending_polls > 1 && self.pending_polls.is_power_of_two() {
            request_reconcile();
        }
    }
}

/// Sends new evidence after each `interval`, and sooner after a reload or while there is a problem.
pub async fn observe(manager: Manager, group: Watched, interval: Duration) -> Outcome {
    let mut subscription = Subscription::new(&manager).await?;
    let mut graph = StartGraph::default();
    let mut start_check = StartCheck::default();

    let mut problem = None; // systemd has just accepted the subscription
    let mut next_poll = Instant::now();
    let mut is_booting = manager
        .list_units_by_names(&[BOOT_TARGET.into()])
        .await?
        .iter()
        .any(|unit| unit.job != 0);
    if is_booting {
        graph.refresh(&manager, &group).await?;
    }

    loop {
        let awaited = graph.awaited_job(&group.target);
        is_booting &= awaited.is_some();
        let of_standby = group
            .standby
            .first()
            .and_then(|target| graph.blockers.get(target));
        let evidence = StartEvidence {
            problem,
            expires: clock::now().plus(interval + RESPONSE_TIMEOUT),
            delays_standby: if is_booting {
                awaited.cloned()
            } else {
                of_standby.cloned()
            },
            delays_primary: if graph.blockers.contains_key(&group.target) {
                awaited.cloned()
            } else {
                None
            },
            is_booting,
        };
        if is_booting {
            next_poll = Instant::now() + interval / 20;
        }
        group.report(GroupEvent::Start(evidence)).await?;

        while let Ok(reload) = tokio::time::timeout_at(next_poll, subscription.next()).await {
            reload?;
            graph.dependencies.clear();
            next_poll = next_poll.min(Instant::now() + interval / 5);
        }

        graph.refresh(&manager, &group).await?;
        problem = test_write(Path::new(paths::RUNTIME))
            .or_else(|| graph.problem(&group.target, &group.units, Instant::now()));
        start_check.poll(&group.config.name);
        next_poll = Instant::now()
            + if problem.is_some() {
                interval / 5
            } else {
                interval
            };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(unit: &str, load: &str, active: &str, job_age_s: Option<u64>) -> Option<Reason> {
        let mut graph = StartGraph::default();
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect();
        for (name, active, required, after, is_member) in [
            ("role", "active", "gate app", "", true),
            ("gate", "failed", "", "", true),
            ("app", "active", "mount docker", "gate online", true),
            ("mount", "inactive", "key", "", false),
            ("docker", "active", "containerd", "containerd", false),
            ("followed", "inactive", "", "", true),
            ("vpn", "active", "", "", false),
            (START_CHECK_TIMER, "active", "", "", false),
            (START_CHECK_SERVICE, "inactive", "", "", false),
        ] {
            graph.dependencies.insert(
                name.into(),
                Dependencies {
                    required: words(required),
                    after: words(after),
                    is_member,
                    ..Dependencies::default()
                },
            );
            graph.states.insert(
                name.into(),
                UnitState {
                    load: "loaded".into(),
                    active: active.into(),
                    job: None,
                },
            );
        }
        graph.dependencies.get_mut("app").unwrap().requisites = words("mount vpn followed");
        let start = Instant::now();
        let job = job_age_s.map(|_| (1, start));
        graph.states.insert(
            unit.into(),
            UnitState {
                load: load.into(),
                active: active.into(),
                job,
            },
        );
        graph.problem(
            "role",
            &["app".into()],
            start + Duration::from_secs(job_age_s.unwrap_or(0)),
        )
    }

    #[test]
    fn reports_only_what_would_fail_or_block_a_start() {
        for (unit, load, active, job_age_s, is_reported) in [
            ("role", "masked", "inactive", None, true),
            ("gate", "masked", "inactive", None, true),
            ("gate", "loaded", "activating", Some(60), false),
            ("vpn", "loaded", "inactive", None, true),
            ("key", "not-found", "inactive", None, true),
            ("mount", "loaded", "failed", None, true),
            ("containerd", "loaded", "failed", Some(60), false),
            ("online", "not-found", "inactive", None, false),
            ("online", "loaded", "inactive", Some(14), false),
            ("online", "loaded", "inactive", Some(15), true),
            (START_CHECK_TIMER, "loaded", "inactive", Some(0), false),
            (START_CHECK_TIMER, "loaded", "inactive", None, true),
            (START_CHECK_SERVICE, "loaded", "failed", None, true),
        ] {
            let found = problem(unit, load, active, job_age_s);
            assert_eq!(
                found.as_ref().map(|reason| reason.text.contains(unit)),
                is_reported.then_some(true),
                "{unit}: {found:?}"
            );
        }
    }

    #[test]
    fn expired_evidence_is_a_fault_that_does_not_restrict_the_node() {
        let start = Timestamp::default();
        let evidence = StartEvidence {
            expires: start.plus(RESPONSE_TIMEOUT),
            ..StartEvidence::default()
        };
        assert_eq!(evidence.reason(start), None);
        let reason = evidence.reason(start.plus(RESPONSE_TIMEOUT * 2)).unwrap();
        assert!(!reason.is_advisory() && !reason.restricts());
    }
}
