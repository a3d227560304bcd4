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

#[derive(Default)]
pub struct Trial {
    /// The last state and invocation of each part's unit, and since when it has had them.
    seen: BTreeMap<String, (String, Instant)>,
    /// The units that are on trial and do not work.
    pub faulty: Vec<String>,
    /// Those of them that have failed, as opposed to starting slowly.
    pub failed: Parts,
    /// The parts that will not work however long the trial lasts, each with its unit.
    pub hopeless: BTreeMap<String, String>,
}

impl Trial {
    /// Hands the parts that have worked to the supervision, and returns whether any are left.
    pub fn advance(&mut self, running: &Group, generated: &Deployed) -> Result<bool> {
        let Some(saved) = Deployed::saved(&running.name) else {
            return Ok(false);
        };
        let mut next = saved.with_parts(&saved.in_effect | &generated.in_effect);
        next.on_trial = &next.on_trial & &generated.in_effect;
        self.seen.retain(|part, _| next.on_trial.contains(part));
        self.faulty.clear();
        self.failed.clear();
        self.hopeless.clear();
        // A probe cannot pass before the units have started.
        let has_units = parts::units(&next.on_trial).next().is_some();

        let (mut proven, mut idle) = (Parts::new(), Parts::new());
        for part in &next.on_trial {
            let probe = running.probes.iter().position(|it| it.part() == *part);
            let name = probe.map_or_else(|| part.clone(), |n| running.probe_unit(n));
            let unit = Unit::read(&name)?;
            let lasted = self.note(part, format!("{} {}", unit.state(), unit.invocation_id()));
            let restarts: u32 = unit.value("NRestarts");
            let is_hopeless = match unit.state() {
                "active" | "inactive" => false,
                "failed" => true,
                _ => {
                    restarts >= RESTARTS_MAX
                        || probe.is_some() && !has_units && lasted >= START_TIME
                }
            };
            if is_hopeless {
                self.hopeless.insert(part.clone(), name.clone());
            }
            match unit.state() {
                "active" if lasted >= PROOF_TIME => drop(proven.insert(part.clone())),
                "inactive" if lasted >= PROOF_TIME => drop(idle.insert(part.clone())),
                state if state == "failed" || restarts > 0 => {
                    self.failed.insert(part.clone());
                    self.faulty.push(name);
                }
                _ if lasted >= START_TIME => self.faulty.push(name),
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

    pub fn describe(&self) -> Option<String> {
        let unit = self.faulty.first()?;
        Some(format!(
            "{unit} has not worked since it was added, and causes no failover until it has (journalctl -u {unit})"
        ))
    }
}
