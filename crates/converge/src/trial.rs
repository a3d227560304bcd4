//! Watches the units and probes that an edit has added to a running group. Until they have worked, they cause no
//! failover. A new unit is watched for a while longer, because a service can take that long to find a bad setting.

use hotspare_bus::Unit;
use hotspare_config::Group;
use hotspare_config::parts::{self, Parts};
use hotspare_ipc::ControlRequest;
use hotspare_ipc::deployment::Deployed;
use hotspare_ipc::gate_files::file;
use hotspare_local_node::control;
use hotspare_os::{files, prelude::*};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// An addition has worked once it has run for this long.
pub const PROOF_TIME: Duration = Duration::from_secs(5);
/// A new unit that gives up by itself within this time after its proof has broken the group.
pub const WATCH_TIME: Duration = Duration::from_secs(55);
/// A unit that systemd has restarted this often will not come up by itself.
const RESTARTS_MAX: u32 = 3;
/// A start that takes longer is reported.
const START_TIME: Duration = Duration::from_secs(20);
/// A probe that reports an error for this long will not pass, unless its service has just started.
const PROBE_TIME: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct Trial {
    /// The last state and invocation of each part's unit, and since when it has had them.
    seen: BTreeMap<String, (String, Instant)>,
    has_had_units: bool,
    /// The units that have worked and are still watched, each with the time of its proof.
    watched: BTreeMap<String, Instant>,
    /// Describes the first part on trial that does not work.
    pub fault: Option<String>,
    /// The parts that have failed, as opposed to starting slowly, each with a message.
    pub failed: BTreeMap<String, String>,
    /// The same for those that will not work however long the trial lasts.
    pub hopeless: BTreeMap<String, String>,
}

impl Trial {
    /// Begins again under another configuration. What has worked needs no second proof.
    pub fn restart(&mut self) {
        *self = Trial {
            watched: std::mem::take(&mut self.watched),
            ..Trial::default()
        };
    }

    pub fn is_watching(&self) -> bool {
        !self.watched.is_empty()
    }

    /// Hands the parts that have passed to the supervision, and returns those that have not worked yet. An undo would
    /// return to the parts in `fallback`.
    pub fn advance(
        &mut self,
        running: &Group,
        generated: &Deployed,
        is_up: bool,
        fallback: Option<&Parts>,
    ) -> Result<Parts> {
        let Some(saved) = Deployed::saved(&running.name) else {
            return Ok(Parts::new());
        };
        let mut next = saved.with_parts(&saved.in_effect | &generated.in_effect);
        next.on_trial = &next.on_trial & &generated.in_effect;
        self.seen.retain(|part, _| next.on_trial.contains(part));
        self.watched
            .retain(|part, _| next.on_trial.contains(part) && !next.restarted.contains(part));
        self.fault = None;
        self.failed.clear();
        self.hopeless.clear();
        // A probe cannot pass before the units have started.
        let has_units = parts::units(&next.on_trial).any(|it| !self.watched.contains_key(it));
        self.has_had_units |= has_units;
        let has_service = (&next.in_effect - &next.on_trial)
            .iter()
            .any(|it| it.ends_with(".service"));
        let deserves_watch = |part: &String| {
            has_service
                && part.ends_with(".service")
                && !next.restarted.contains(part)
                && fallback.is_some_and(|it| !it.contains(part))
        };

        let (mut proven, mut idle) = (Parts::new(), Parts::new());
        // The lease client has ignored the failures of these units.
        let mut unheard = Vec::new();
        for part in &next.on_trial {
            let probe = running.probes.iter().position(|it| it.part() == *part);
            let name = probe.map_or_else(|| part.clone(), |n| running.probe_unit(n));
            let unit = Unit::read(&name)?;
            let lasted = self.note(part, format!("{} {}", unit.state(), unit.invocation_id()));
            let restarts: u32 = unit.value("NRestarts");
            let has_error = !self.has_had_units && unit.value::<i32>("StatusErrno") != 0;
            let is_late = lasted >= START_TIME || has_error && lasted >= PROBE_TIME;
            let is_hopeless = match unit.state() {
                "active" | "inactive" => false,
                "failed" => true,
                _ => restarts >= RESTARTS_MAX || probe.is_some() && !has_units && is_late,
            };
            let label = probe.map_or_else(
                || name.clone(),
                |n| {
                    let (kind, target) = running.probes[n].kind.words();
                    format!("probe {kind} {}", target[0])
                },
            );
            let failure = format!("{label} has failed (journalctl -u {name})");
            if let Some(since) = self.watched.get(part) {
                match watch(unit.state(), unit.get("Result"), restarts, since.elapsed()) {
                    Verdict::Open if deserves_watch(part) => {}
                    Verdict::Broken if deserves_watch(part) => {
                        self.hopeless.insert(part.clone(), failure);
                    }
                    _ => {
                        proven.insert(part.clone());
                        unheard.extend((unit.state() == "failed").then_some(name));
                    }
                }
                continue;
            }
            if is_hopeless {
                self.hopeless.insert(part.clone(), failure.clone());
            }
            let fault = format!(
                "{label} has not worked since it was added, and causes no failover until it has (journalctl -u {name})"
            );
            match unit.state() {
                "active" if lasted >= PROOF_TIME && deserves_watch(part) => {
                    self.watched.insert(part.clone(), Instant::now());
                }
                "active" if lasted >= PROOF_TIME => drop(proven.insert(part.clone())),
                // It may be queued behind a service that is still starting.
                "inactive" if !is_up => {}
                "inactive" if lasted >= PROOF_TIME => drop(idle.insert(part.clone())),
                state if state == "failed" || restarts > 0 => {
                    self.failed.insert(part.clone(), failure);
                    self.fault.get_or_insert(fault);
                }
                _ if lasted >= START_TIME => self.fault = self.fault.take().or(Some(fault)),
                _ => {}
            }
        }

        next.on_trial = &next.on_trial - &proven;
        self.watched.retain(|part, _| !proven.contains(part));
        let watched = Parts::from_iter(self.watched.keys().cloned());
        // A unit that does not run is a finished job, unless it waits for another addition.
        if &next.on_trial - &watched == idle {
            next.on_trial.clone_from(&watched);
        }
        next.restarted = &next.restarted & &next.on_trial;
        if next != saved {
            files::write_json(file(&running.name, "parts"), &next, 0o644)?;
        }
        for what in unheard {
            let group = running.name.clone();
            control::call(&ControlRequest::GiveUp { group, what })?;
        }
        Ok(&next.on_trial - &watched)
    }

    /// Returns for how long `part` has been in `state`.
    fn note(&mut self, part: &str, state: String) -> Duration {
        let now = (state, Instant::now());
        let seen = self.seen.entry(part.into()).or_insert(now.clone());
        if seen.0 != now.0 {
            *seen = now;
        }
        seen.1.elapsed()
    }
}

#[derive(Debug, PartialEq)]
enum Verdict {
    Open,
    Broken,
    /// The unit's failures are no longer blamed on the change.
    Released,
}

/// Judges a watched unit by systemd's properties. An administrator may well kill it once, to try a failover.
fn watch(state: &str, result: &str, restarts: u32, since_proof: Duration) -> Verdict {
    match (state, result) {
        _ if since_proof >= WATCH_TIME => Verdict::Released,
        ("failed", "signal") | ("inactive", _) => Verdict::Released,
        ("failed", _) => Verdict::Broken,
        _ if restarts >= RESTARTS_MAX => Verdict::Broken,
        _ => Verdict::Open,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_unit_breaks_the_group_only_if_it_gives_up_by_itself_and_soon() {
        let soon = WATCH_TIME / 2;
        for (state, result, restarts, since, expected) in [
            ("active", "success", 0, soon, Verdict::Open),
            ("active", "success", 1, soon, Verdict::Open),
            ("active", "success", 3, soon, Verdict::Broken),
            ("failed", "exit-code", 0, soon, Verdict::Broken),
            ("failed", "core-dump", 0, soon, Verdict::Broken),
            ("failed", "signal", 0, soon, Verdict::Released),
            ("inactive", "success", 0, soon, Verdict::Released),
            ("active", "success", 0, WATCH_TIME, Verdict::Released),
            ("failed", "exit-code", 0, WATCH_TIME, Verdict::Released),
        ] {
            assert_eq!(watch(state, result, restarts, since), expected, "{state}");
        }
    }
}
