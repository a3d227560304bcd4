//! A model of systemd and of the services on one node, in steps of one second.

use crate::services::progress::Sample;
use crate::services::queue::Queue;
use crate::services::state::{Phase, Service};
use hotspare_address::queues::{Connection, Port};
use nix::errno::Errno;
use std::time::{Duration, Instant};

#[derive(Clone, Debug)]
pub struct Unit {
    pub name: &'static str,
    pub port: Option<u16>,
    /// `Restart=always`
    pub restarts: bool,
    pub start_time: u64,
    pub start_timeout: Duration,
    pub has_traffic: bool,
    /// It exits while this unit is stopped, and does not declare that.
    pub uses: Option<usize>,
}

/// What all nodes have in common.
#[derive(Debug, Default)]
pub struct Site {
    /// In start order.
    pub units: Vec<Unit>,
    pub app: usize,
    pub probed: Option<usize>,
    /// The application answers with errors. If it starts now, it does so until its next start.
    pub is_backend_down: bool,
    pub is_volume_full: bool,
    /// Each start of the application takes this long, until one has finished.
    pub migration: u64,
    pub is_migration_idle: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    #[default]
    Fine,
    /// It exits in the next second.
    Doomed,
    /// It accepts no client.
    Hung,
    /// It accepts clients and answers none.
    Deadlocked,
    Rejecting,
}

#[derive(Default)]
pub struct Process {
    pub service: Service,
    pub condition: Condition,
    /// It cannot start on this node.
    pub is_broken: bool,
    /// It starts on this node, but answers with errors.
    pub is_misconfigured: bool,
    pub loading: u64,
    starts: u64,
    cpu_time: u64,
}

impl Process {
    pub fn is_fine(&self) -> bool {
        self.service.is_active() && self.condition == Condition::Fine
    }

    fn begin(&mut self, now: Instant) {
        self.stop(now);
        self.starts += 1;
        let service = &mut self.service;
        service.invocation = format!("{}-{}", service.unit, self.starts);
        service.started = Some(now);
        service.requested = Some(now);
        service.failure = None;
        service.was_stopped = false;
        service.came_up = false;
        service.phase = Phase::InTransition;
    }

    fn come_up(&mut self, now: Instant) {
        self.service.phase = Phase::Running;
        self.service.entered = Some(now);
        self.service.came_up = true;
    }

    pub fn stop(&mut self, now: Instant) {
        let service = &mut self.service;
        if service.is_active() {
            service.left = Some(now);
        }
        service.was_stopped = service.failure.is_none();
        service.phase = Phase::Stopped;
        service.crash = None;
        service.error = None;
    }
}

pub struct Machine {
    pub processes: Vec<Process>,
    probe: Process,
    failed_checks: u32,
    /// The reports of `OnFailure=`.
    pub failures: Vec<String>,
}

impl Machine {
    pub fn new(site: &Site) -> Self {
        let process = |unit: &str, start_timeout| Process {
            service: Service {
                unit: unit.into(),
                is_listed: true,
                main_pid: 1,
                start_timeout,
                ..Service::default()
            },
            ..Process::default()
        };
        Self {
            processes: site
                .units
                .iter()
                .map(|it| process(it.name, it.start_timeout))
                .collect(),
            probe: process("cluster-probe-1.service", Duration::MAX),
            failed_checks: 0,
            failures: Vec::new(),
        }
    }

    pub fn services(&self, site: &Site) -> Vec<Service> {
        let probe = site.probed.map(|_| &self.probe);
        self.processes
            .iter()
            .rev()
            .chain(probe)
            .map(|it| it.service.clone())
            .collect()
    }

    pub fn start(&mut self, unit: usize, site: &Site, now: Instant) {
        let process = &mut self.processes[unit];
        process.begin(now);
        process.come_up(now);
        process.loading = site.units[unit].start_time;
        process.condition = Condition::Fine;
        if unit == site.app {
            process.loading += site.migration;
        }
        if process.is_broken {
            process.condition = Condition::Doomed;
        } else if process.is_misconfigured || unit == site.app && site.is_backend_down {
            process.condition = Condition::Rejecting;
        }
    }

    pub fn start_role(&mut self, site: &Site, now: Instant) {
        (0..site.units.len()).for_each(|unit| self.start(unit, site, now));
        self.probe.begin(now);
    }

    pub fn stop_role(&mut self, now: Instant) {
        self.processes.iter_mut().for_each(|it| it.stop(now));
        self.probe.stop(now);
        self.failures.clear();
    }

    pub fn crash(&mut self, unit: usize, result: &str, site: &Site, now: Instant) {
        let service = &mut self.processes[unit].service;
        if !service.is_active() {
            return;
        }
        service.left = Some(now);
        if site.units[unit].restarts {
            service.phase = Phase::AwaitingRestart;
            service.crash = Some(result.into());
        } else {
            service.phase = Phase::Stopped;
            service.failure = Some(result.into());
            self.failures.push(format!("{} ({result})", service.unit));
        }
    }

    pub fn step(&mut self, site: &mut Site, now: Instant) {
        for unit in 0..site.units.len() {
            let lacks_dependency = site.units[unit]
                .uses
                .is_some_and(|it| self.processes[it].service.was_stopped);
            let process = &mut self.processes[unit];
            if process.service.phase == Phase::AwaitingRestart {
                if process
                    .service
                    .left
                    .is_some_and(|at| (now - at).as_secs() >= 2)
                {
                    self.start(unit, site, now);
                }
            } else if process.condition == Condition::Doomed
                || lacks_dependency
                || unit == site.app && site.is_volume_full
            {
                self.crash(unit, "exit-code", site, now);
            } else if process.service.is_active() && process.loading > 0 {
                process.loading -= 1;
                if !site.is_migration_idle {
                    process.cpu_time += 300_000;
                }
                if process.loading == 0 && unit == site.app {
                    site.migration = 0;
                }
            }
        }
        if let Some(unit) = site.probed {
            self.run_probe(self.answer(unit, site).err(), now);
        }
    }

    pub fn answer(&self, unit: usize, site: &Site) -> Result<(), Errno> {
        let process = &self.processes[unit];
        match process.condition {
            _ if !process.service.is_active() || process.loading > 0 => Err(Errno::ECONNREFUSED),
            Condition::Doomed => Err(Errno::ECONNREFUSED),
            Condition::Hung | Condition::Deadlocked => Err(Errno::ETIMEDOUT),
            Condition::Rejecting => Err(Errno::EPROTO),
            Condition::Fine if unit == site.app && site.is_backend_down => Err(Errno::EPROTO),
            Condition::Fine => Ok(()),
        }
    }

    fn run_probe(&mut self, error: Option<Errno>, now: Instant) {
        self.failed_checks = error.map_or(0, |_| self.failed_checks + 1);
        match (self.probe.service.is_active(), self.failed_checks) {
            (false, 0) => self.probe.come_up(now),
            (true, 3..) => self.probe.begin(now),
            _ => {}
        }
        self.probe.service.error = error.map(|errno| (errno, errno.desc().into()));
    }

    /// Returns what the kernel shows of a unit.
    pub fn sample(&self, unit: usize, site: &Site, second: u64, now: Instant) -> Sample {
        let process = &self.processes[unit];
        let mut sample = Sample {
            age: process.service.age(now),
            has_processes: process.service.is_active(),
            cpu_time: process.cpu_time,
            ..Sample::default()
        };
        let has_traffic = site.units[unit].has_traffic;
        let mut queue = Queue::default();
        match process.condition {
            _ if self.answer(unit, site) == Err(Errno::ECONNREFUSED) => return sample,
            Condition::Hung => {
                queue.length = 1;
                queue.waiting.insert(0);
            }
            Condition::Deadlocked => _ = queue.accepted.insert(second, Connection::default()),
            _ if has_traffic => {
                _ = queue.accepted.insert(
                    0,
                    Connection {
                        written: second,
                        ..Connection::default()
                    },
                )
            }
            _ => {}
        }
        sample
            .ports
            .extend(site.units[unit].port.map(|port| (Port::Tcp(port), queue)));
        sample
    }
}
