//! A seeded simulator of supervision, from observations to actions and across nodes. It checks two properties:
//!
//! 1. Recovery: once faults have ceased, and a fresh start on some node would serve, the group serves in time.
//! 2. No harm: nothing is interrupted without a fault, a working start is interrupted at most once, and
//!    healthy units move at most once round the candidates for one fault.
//!
//! `SEEDS=1000` runs more seeds, and `SEED=7` only one.

mod cluster;
mod machine;

use crate::services::rules::{DISABLED, Rule};
use cluster::{BUSY_TIMEOUT, Cluster};
use hotspare_core::rng::Rng;
use machine::{Condition, Site, Unit};
use std::time::Duration;

const START_TIMEOUT: u64 = 30;
/// Seeds with a fault soon after a recovery, or with a different fault on each node.
const REGRESSIONS: [u64; 5] = [115, 473, 787, 901, 948];

/// The violated property.
type Verdict = Result<(), String>;

#[derive(Clone, Copy, Debug)]
enum Event {
    Kill {
        unit: usize,
    },
    Set {
        unit: usize,
        condition: Condition,
    },
    Stop {
        unit: usize,
    },
    /// `systemctl restart`, which does nothing on a standby.
    Restart {
        node: usize,
        unit: usize,
    },
    Break {
        node: usize,
        unit: usize,
    },
    Misconfigure {
        node: usize,
        unit: usize,
    },
    Repair {
        node: usize,
        unit: usize,
    },
    BackendDown(bool),
    VolumeFull(bool),
    Migration {
        seconds: u64,
        is_idle: bool,
    },
}

struct Run {
    cluster: Cluster,
    rng: Rng,
    /// How often healthy units may still move, and be interrupted while nothing is wrong.
    moves_left: usize,
    interruptions_left: usize,
    faulty_at: Option<u64>,
}

fn random_site(rng: &mut Rng) -> Site {
    let mut site = Site::default();
    let last = [("web.service", Some(80)), ("helper.service", None)][rng.below(2) as usize];
    for (name, port) in [
        ("db.service", Some(5432)),
        ("app.service", Some(8000)),
        last,
    ] {
        let is_app = name == "app.service";
        if is_app {
            site.app = site.units.len();
        } else if rng.one_in(2) {
            continue;
        }
        site.units.push(Unit {
            name,
            port,
            restarts: rng.one_in(2),
            start_time: [0, 0, 3, 20][rng.below(4) as usize],
            start_timeout: if rng.one_in(4) {
                Duration::MAX
            } else {
                Duration::from_secs(START_TIMEOUT)
            },
            has_traffic: !rng.one_in(3),
            uses: (is_app && site.app > 0).then_some(0),
        });
    }
    site.probed = match rng.below(3) {
        0 => None,
        1 => Some(site.app),
        _ => site.units.iter().rposition(|it| it.port.is_some()),
    };
    site
}

impl Run {
    fn pick(&mut self, count: usize) -> usize {
        self.rng.below(count as u64) as usize
    }

    fn site(&self) -> &Site {
        &self.cluster.site
    }

    fn nodes(&self) -> usize {
        self.cluster.nodes.len()
    }

    fn inject(&mut self, event: Event) {
        self.cluster.log(format!("{event:?}"));
        self.moves_left = self.nodes();
        let now = self.cluster.instant();
        let Cluster {
            nodes,
            site,
            primary,
            ..
        } = &mut self.cluster;
        let machine = &mut nodes[*primary].machine;
        match event {
            Event::Kill { unit } => machine.crash(unit, "signal", site, now),
            Event::Set { unit, condition } => machine.processes[unit].condition = condition,
            Event::Stop { unit } => machine.processes[unit].stop(now),
            Event::Restart { node, unit } if node == *primary => machine.start(unit, site, now),
            Event::Restart { node, unit } => {
                nodes[node].machine.processes[unit].service.requested = Some(now)
            }
            Event::Break { node, unit } => nodes[node].machine.processes[unit].is_broken = true,
            Event::Misconfigure { node, unit } => {
                nodes[node].machine.processes[unit].is_misconfigured = true
            }
            Event::Repair { node, unit } => {
                let process = &mut nodes[node].machine.processes[unit];
                process.is_broken = false;
                process.is_misconfigured = false;
            }
            Event::BackendDown(is_down) => site.is_backend_down = is_down,
            Event::VolumeFull(is_full) => site.is_volume_full = is_full,
            Event::Migration { seconds, is_idle } => {
                site.migration = seconds;
                site.is_migration_idle = is_idle;
            }
        }
        (0..self.nodes()).for_each(|node| self.cluster.observe_units(node));
    }

    fn restart(&mut self, unit: usize) {
        self.inject(Event::Restart {
            node: self.cluster.primary,
            unit,
        });
    }

    /// Passes one second, and checks that it does no harm.
    fn step(&mut self) -> Verdict {
        let site = &self.cluster.site;
        let machine = self.cluster.machine();
        let has_fault = machine
            .processes
            .iter()
            .any(|it| !it.is_fine() && !it.service.was_stopped);
        // Nothing can tell an idle start that exceeds its timeout from one that hangs.
        if has_fault
            || site.is_backend_down
            || site.is_volume_full
            || site.migration > 0 && site.is_migration_idle
        {
            self.faulty_at = Some(self.cluster.second);
        }
        let passes_probe = site
            .probed
            .is_none_or(|unit| machine.answer(unit, site).is_ok());
        self.cluster.step();

        for interruption in std::mem::take(&mut self.cluster.interruptions) {
            let has_victims = !interruption.victims.is_empty();
            if interruption.is_move && (has_victims && passes_probe || self.site().is_volume_full) {
                self.moves_left = self
                    .moves_left
                    .checked_sub(1)
                    .ok_or("harm: a needless move")?;
            }
            if has_victims && self.faulty_at.is_none_or(|at| self.cluster.second > at + 2) {
                self.interruptions_left = self
                    .interruptions_left
                    .checked_sub(1)
                    .ok_or("harm: a working or starting service was stopped")?;
            }
        }
        Ok(())
    }

    fn wait(&mut self, least: u64, most: u64) -> Verdict {
        (0..least + self.rng.below(most - least + 1)).try_for_each(|_| self.step())
    }

    /// Checks that the group serves within `seconds` and the time of one start on each node.
    fn recovers_within(&mut self, seconds: u64) -> Verdict {
        let start_time = self
            .site()
            .units
            .iter()
            .map(|it| it.start_time)
            .max()
            .unwrap();
        let limit = seconds + start_time * self.nodes() as u64;
        for _ in 0..limit {
            self.step()?;
            let machine = self.cluster.machine();
            let serves = |unit: usize| {
                machine.answer(unit, self.site()).is_ok()
                    || machine.processes[unit].service.was_stopped
            };
            if (0..self.site().units.len()).all(serves) {
                self.cluster.log("the group serves".into());
                return Ok(());
            }
        }
        Err(format!("recovery: no service within {limit} s"))
    }

    fn break_some_standbys(&mut self, unit: usize) {
        for node in 0..self.nodes() {
            if node != self.cluster.primary && !self.rng.one_in(3) {
                self.inject(Event::Break { node, unit });
            }
        }
    }

    fn crash(&mut self, unit: usize) -> Verdict {
        self.break_some_standbys(unit);
        self.inject(Event::Kill { unit });
        self.recovers_within(30)
    }

    /// The standbys answer with errors. Until its start timeout, such a service may be warming up.
    fn crash_beside_misconfigured_standbys(&mut self, unit: usize) -> Verdict {
        self.wait(610, 620)?; // earlier faults are forgotten
        for node in 0..self.nodes() {
            if node != self.cluster.primary {
                self.inject(Event::Misconfigure { node, unit });
            }
        }
        self.inject(Event::Kill { unit });
        let timeouts = self.site().units.iter().map(|it| it.start_timeout);
        let attempt = timeouts.max().unwrap().as_secs().min(BUSY_TIMEOUT) + 10;
        self.recovers_within(attempt * (self.nodes() as u64 - 1))
    }

    fn hang(&mut self) -> Verdict {
        let unit = self.site().app;
        let app = &self.site().units[unit];
        if !app.has_traffic && app.start_timeout == Duration::MAX {
            self.wait(310, 320)?; // until then, it may still be starting
        }
        self.wait(2, 20)?;
        self.break_some_standbys(unit);
        let accepts = self.site().probed == Some(unit) && self.rng.one_in(2);
        let condition = if accepts {
            Condition::Deadlocked
        } else {
            Condition::Hung
        };
        self.inject(Event::Set { unit, condition });
        self.recovers_within(40 + 20 * self.nodes() as u64)
    }

    /// Breaks every node, in the same unit or in different ones, and then repairs one node.
    fn typo(&mut self, unit: usize) -> Verdict {
        let count = self.site().units.len();
        let stride = self.pick(2);
        let broken = |node: usize| (unit + node * stride) % count;
        (0..self.nodes()).for_each(|node| {
            self.inject(Event::Break {
                node,
                unit: broken(node),
            })
        });
        self.restart(broken(self.cluster.primary));
        self.wait(5, 300)?;

        let node = self.pick(self.nodes());
        let unit = broken(node);
        self.inject(Event::Repair { node, unit });
        // Healthy units do not move on the chance of a repair that nothing can observe.
        if count > 1 || self.rng.one_in(3) {
            let primary = self.cluster.primary;
            self.wait(2, 2)?;
            if self.cluster.primary != primary {
                self.wait(2, 2)?; // nothing tells a restart during a handover from systemd's own
            }
            self.inject(Event::Restart { node, unit });
        }
        self.recovers_within(60)
    }

    fn backend_outage(&mut self) -> Verdict {
        let began = self.cluster.second;
        self.inject(Event::BackendDown(true));
        self.wait(1, 200)?;
        self.inject(Event::BackendDown(false));
        // The intervals grow with the length of the trouble.
        self.recovers_within(4 * BUSY_TIMEOUT + self.cluster.second - began)
    }

    fn migration(&mut self) -> Verdict {
        let seconds = 10 + self.rng.below(200);
        let is_idle = self.rng.one_in(3);
        self.inject(Event::Migration { seconds, is_idle });
        self.restart(self.site().app);
        if seconds + self.site().units[self.site().app].start_time >= BUSY_TIMEOUT {
            self.interruptions_left = 1;
        }
        let attempts = if is_idle { 4 * self.nodes() as u64 } else { 1 };
        self.recovers_within(seconds * attempts + 2 * BUSY_TIMEOUT)
    }

    fn maintenance(&mut self, unit: usize) -> Verdict {
        let primary = self.cluster.primary;
        self.inject(Event::Stop { unit });
        self.wait(5, 150)?;
        if self.cluster.primary != primary {
            return Err("harm: a move during maintenance".into());
        }
        self.restart(unit);
        self.recovers_within(20)
    }

    fn forgotten_helper(&mut self, unit: usize) -> Verdict {
        self.inject(Event::Stop { unit });
        self.wait(30, 60)?;
        if self.rng.one_in(2) {
            self.hang()?;
        } else {
            self.inject(Event::Set {
                unit: self.site().app,
                condition: Condition::Doomed,
            });
            self.recovers_within(30)?;
        }
        self.restart(unit);
        self.recovers_within(1)
    }

    fn full_volume(&mut self) -> Verdict {
        self.inject(Event::VolumeFull(true));
        self.moves_left = 0;
        self.wait(5, 100)?;
        self.inject(Event::VolumeFull(false));
        self.recovers_within(30)
    }

    /// Lets faults and commands overlap, and then repairs all nodes.
    fn chaos(&mut self) -> Verdict {
        for _ in 0..6 {
            let node = self.pick(self.nodes());
            let unit = self.pick(self.site().units.len());
            let events = [
                Event::Kill { unit },
                Event::Break { node, unit },
                Event::Repair { node, unit },
                Event::Restart { node, unit },
            ];
            let event = events[self.pick(events.len())];
            self.inject(event);
            self.moves_left *= self.site().units.len();
            self.wait(1, 30)?;
        }
        self.repair_all();
        self.recovers_within(60)
    }

    fn repair_all(&mut self) {
        for node in 0..self.nodes() {
            for unit in 0..self.site().units.len() {
                let process = &self.cluster.nodes[node].machine.processes[unit];
                if process.is_broken || process.is_misconfigured {
                    self.inject(Event::Repair { node, unit });
                }
            }
        }
    }

    fn play(&mut self) -> Verdict {
        self.wait(60, 60)?;
        for _ in 0..3 {
            let unit = self.pick(self.site().units.len());
            let helper = self.site().units.iter().position(|it| it.port.is_none());
            let is_probed = self.site().probed == Some(unit);
            match (self.rng.below(11), helper) {
                (0 | 10, _) if is_probed && self.rng.one_in(2) => {
                    self.crash_beside_misconfigured_standbys(unit)
                }
                (0, _) => self.crash(unit),
                (1, _) => self.backend_outage(),
                (2, _) => self.migration(),
                (3, _) => self.maintenance(unit),
                (4, _) => self.full_volume(),
                (5, _) => self.chaos(),
                (6, Some(helper)) => self.forgotten_helper(helper),
                (6..=8, _) => self.hang(),
                _ => self.typo(unit),
            }?;
            self.interruptions_left = 0;
            self.repair_all();
            self.wait(10, 120)?;
        }
        Ok(())
    }
}

/// Returns the violation, followed by the trace.
fn simulate(seed: u64) -> Verdict {
    let mut rng = Rng::new(seed);
    let cluster = Cluster::new(random_site(&mut rng), 2 + rng.below(2) as usize);
    let mut run = Run {
        cluster,
        rng,
        moves_left: 0,
        interruptions_left: 0,
        faulty_at: None,
    };
    run.play().map_err(|violation| {
        let Cluster {
            site,
            second,
            trace,
            ..
        } = &run.cluster;
        format!(
            "SEED={seed} at {second} s: {violation}\n{} nodes, {site:?}\n{}",
            run.nodes(),
            trace.join("\n")
        )
    })
}

#[test]
fn a_group_recovers_and_comes_to_no_harm() {
    let number = |name| Some(std::env::var(name).ok()?.parse::<u64>().expect(name));
    let seeds = match number("SEED") {
        Some(seed) => vec![seed],
        None => Vec::from_iter((0..number("SEEDS").unwrap_or(60)).chain(REGRESSIONS)),
    };
    let violations = Vec::from_iter(seeds.into_iter().filter_map(|seed| simulate(seed).err()));
    assert!(violations.is_empty(), "{}", violations.join("\n\n"));
}

#[test]
#[ignore = "`make faults` runs it"]
fn each_rule_is_needed() {
    use Rule::*;
    let mut unneeded = Vec::new();
    for rule in [
        ReturnsToUntriedNode,
        ErrorsAreNoCrash,
        ServingIsNoFailedStart,
        TakesTurns,
        TriesOldestFirst,
        EndsBackoff,
        NoticesRepair,
        RestartsWhatIsUp,
        IntervalsGrow,
        SparesWorkingStart,
        SparesHealthyMembers,
        RemembersOwnFailure,
        ProbeVouchesForItsUnit,
        TrafficVouchesForItsUnit,
        StopExcusesDependents,
        StopExcusesOnlyDependents,
        OldServerIsNotStarting,
        FullVolumeStays,
    ] {
        let violation = (0..1000).find_map(|seed| {
            DISABLED.set(Some(rule));
            let verdict = simulate(seed);
            DISABLED.set(None);
            let violation = verdict.err()?;
            simulate(seed).is_ok().then_some(violation)
        });
        match violation {
            Some(text) => println!("without {rule:?}: {}", text.lines().next().unwrap()),
            None => unneeded.push(rule),
        }
    }
    assert_eq!(unneeded, []);
}
