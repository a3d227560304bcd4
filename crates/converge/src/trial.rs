//! Watches the units and probes that an edit has added to a running group. Until they have worked, they cause no
//! failover.

use hotspare_bus::Unit;
use hotspare_config::Group;
use hotspare_config::parts::{self, Parts};
use hotspare_ipc::deployment::Deployed;
use hotspare_ipc::gate_files::file;
use hotspare_os::{files, prelude::*};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// An addition has worked once it has run for this long.
pub const PROOF_TIME: Duration = Duration::from_secs(5);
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
    /// Describes the first part on trial that does not work.
    pub fault: Option<String>,
    /// The parts that have failed, as opposed to starting slowly, each with a message.
    pub failed: BTreeMap<String, String>,
    /// The same for those that will not work however long the trial lasts.
    pub hopeless: BTreeMap<String, String>,
}

impl Trial {
    /// Hands the parts that have worked to the supervision, and returns whether any are left.
    pub fn advance(&mut self, running: &Group, generated: &Deployed, is_up: bool) -> Result<bool> {
        let Some(saved) = Deployed::saved(&running.name) else {
            return Ok(false);
        };
        let mut next = saved.with_parts(&saved.in_effect | &generated.in_effect);
        next.on_trial = &next.on_trial & &generated.in_effect;
        self.seen.retain(|part, _| next.on_trial.contains(part));
        self.fault = None;
        self.failed.clear();
        self.hopeless.clear();
        // A probe cannot pass before the units have started.
        let has_units = parts::units(&next.on_trial).next().is_some();
        self.has_had_units |= has_units;

        let (mut proven, mut idle) = (Parts::new(), Parts::new());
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
            if is_hopeless {
                self.hopeless.insert(part.clone(), failure.clone());
            }
            let fault = format!(
                "{label} has not worked since it was added, and causes no failover until it has (journalctl -u {name})"
            );
            match unit.state() {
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
        // A unit that does not run is a finished job, unless it waits for another addition.
        if next.on_trial == idle {
            next.on_trial.clear();
        }
        next.restarted = &next.restarted & &next.on_trial;
        if next != saved {
            files::write_json(file(&running.name, "parts"), &next, 0o644)?;
        }
        Ok(!next.on_trial.is_empty())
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
