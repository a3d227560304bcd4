//! Samples the sockets and cgroups of the services that run on this node, on a thread of its own.

use super::queue::Queue;
use super::state::{Phase, Service, Stall, Symptom};
use crate::events::GroupEvent;
use hotspare_address::queues::{self, Client, Listener, Port};
use hotspare_core::GroupId;
use hotspare_daemon::cgroup;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};

pub const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// A server counts as busy for this long after it last worked for a client.
const BUSY_TIME: Duration = Duration::from_secs(10);
/// Microseconds of CPU time between two scans that show more than the timers of an idle process.
const INITIALISING_CPU_TIME: u64 = 20_000;
/// Processes that outlive their start command by this long are expected to keep running.
const LONG_RUNNING: Duration = Duration::from_secs(5);

/// One observation of a service.
#[derive(Clone, Default)]
pub struct Sample {
    pub ports: BTreeMap<Port, Queue>,
    pub has_processes: bool,
    pub cpu_time: u64,
    /// A signal or a debugger has stopped the main process, so nothing excuses a queue.
    pub is_suspended: bool,
}

/// The time for which a queue has not advanced.
struct Wait {
    since: Instant,
    last_work: Option<Instant>,
    may_be_starting: bool,
}

/// The progress of one service.
#[derive(Default)]
pub struct Progress {
    invocation: String,
    started: Option<Instant>,
    previous: Sample,
    waits: BTreeMap<Port, Wait>,
    has_served: bool,
    /// This or an earlier invocation has listened on a port.
    was_server: bool,
    is_long_running: bool,
    empty_since: Option<Instant>,
}

impl Progress {
    pub fn update(&mut self, service: &Service, sample: Sample, now: Instant) -> Vec<Stall> {
        if self.invocation != service.invocation {
            *self =
                Progress { invocation: service.invocation.clone(), was_server: self.was_server, ..Progress::default() };
        }
        if !matches!(service.phase, Phase::Running | Phase::Exited) {
            self.waits.clear(); // systemd's own timeouts limit a start, a reload and a stop
            return Vec::new();
        }

        let age = now - *self.started.get_or_insert(now);
        self.update_waits(service, &sample, now);
        let is_new = !self.has_served && age < service.start_timeout;
        let mut found: Vec<(Symptom, Instant)> = Vec::new();
        for (port, wait) in &self.waits {
            found.push(match wait.last_work {
                _ if is_new && wait.may_be_starting && !sample.is_suspended => (Symptom::Starting(*port), wait.since),
                Some(at) if now - at < BUSY_TIME => (Symptom::Busy(*port), wait.since),
                at => (Symptom::Hung(*port), at.unwrap_or(wait.since)),
            });
        }

        self.was_server |= sample.has_processes && !sample.ports.is_empty();
        self.is_long_running |= self.was_server || sample.has_processes && age >= LONG_RUNNING;
        let has_died = service.phase == Phase::Exited && self.is_long_running && !sample.has_processes;
        self.empty_since = has_died.then(|| self.empty_since.unwrap_or(now));
        found.extend(self.empty_since.map(|since| (Symptom::Died { was_server: self.was_server }, since)));

        self.previous = sample;
        let Service { unit, invocation, .. } = service;
        let stall = |(symptom, since)| Stall { unit: unit.clone(), invocation: invocation.clone(), symptom, since };
        found.into_iter().map(stall).collect()
    }

    fn update_waits(&mut self, service: &Service, sample: &Sample, now: Instant) {
        let cpu_time = sample.cpu_time.saturating_sub(self.previous.cpu_time);
        let mut waits = std::mem::take(&mut self.waits);

        for (port, queue) in &sample.ports {
            let earlier = self.previous.ports.get(port);
            let has_advanced = earlier.is_some_and(|earlier| queue.has_advanced(earlier));
            self.has_served |= has_advanced || !queue.accepted.is_empty();
            if queue.length == 0 {
                continue;
            }

            let Some(mut wait) = waits.remove(port).filter(|_| !has_advanced) else {
                let may_be_starting = earlier.is_none() || !service.sockets.is_empty();
                self.waits.insert(*port, Wait { since: now, last_work: None, may_be_starting });
                continue;
            };
            let has_worked = match port {
                Port::Tcp(_) => earlier.is_some_and(|earlier| queue.has_transferred(earlier)),
                // The kernel does not count reads, and a saturated server's queue can keep its length.
                Port::Udp(_) => cpu_time > 0,
            };
            if has_worked && !sample.is_suspended {
                wait.last_work = Some(now);
            }
            wait.may_be_starting |= cpu_time >= INITIALISING_CPU_TIME;
            self.waits.insert(*port, wait);
        }
    }
}

/// The sockets of this node.
struct Sockets {
    listeners: Vec<Listener>,
    clients: Vec<Client>,
}

impl Sockets {
    fn read() -> io::Result<Sockets> {
        let listeners = queues::listeners()?;
        Ok(Sockets { clients: queues::clients(&listeners)?, listeners })
    }

    fn sample(&self, service: &Service, cgroups: &[PathBuf]) -> Sample {
        let ids: BTreeSet<u64> = cgroups.iter().flat_map(|directory| cgroup_ids(directory)).collect();
        let is_own =
            |it: &&Listener| it.cgroup.is_some_and(|id| ids.contains(&id)) || service.sockets.contains(&it.local);
        let mut sample = Sample::default();

        for listener in self.listeners.iter().filter(is_own) {
            let queue = sample.ports.entry(listener.port).or_default();
            queue.length += listener.queued as usize;
            for client in self.clients.iter().filter(|client| listener.receives(client.local)) {
                match client.transferred {
                    Some(bytes) => drop(queue.accepted.insert(client.id, bytes)),
                    None => drop(queue.waiting.insert(client.id)),
                }
            }
        }

        sample.has_processes = service.phase == Phase::Running || cgroups.iter().any(|it| cgroup::populated(it));
        if sample.ports.values().any(|queue| queue.length > 0) {
            sample.cpu_time = cgroups.iter().filter_map(|directory| cpu_time(directory)).sum();
            let status = std::fs::read_to_string(format!("/proc/{}/status", service.main_pid));
            sample.is_suspended = status.is_ok_and(|status| status.to_lowercase().contains("\nstate:\tt"));
        }
        sample
    }
}

fn subdirectories(directory: &Path) -> impl Iterator<Item = PathBuf> {
    hotspare_local::strays::units_in(directory).map(move |name| directory.join(name))
}

/// Returns the IDs of a cgroup and of its descendants.
fn cgroup_ids(directory: &Path) -> Vec<u64> {
    let Ok(metadata) = directory.metadata() else { return Vec::new() };
    let mut ids = vec![metadata.ino()];
    if metadata.nlink() > 2 {
        ids.extend(subdirectories(directory).flat_map(|child| cgroup_ids(&child)));
    }
    ids
}

fn cpu_time(cgroup: &Path) -> Option<u64> {
    let text = std::fs::read_to_string(cgroup.join("cpu.stat")).ok()?;
    text.lines().find_map(|line| line.strip_prefix("usage_usec "))?.parse().ok()
}

struct ScannedGroup {
    id: GroupId,
    /// Empty unless this node is the primary.
    services: watch::Receiver<Vec<Service>>,
    progress: BTreeMap<String, Progress>,
    reported: Result<Vec<Stall>, String>,
}

impl ScannedGroup {
    /// Scans the services. The first group that needs the `sockets` reads them.
    fn scan(&mut self, sockets: &mut Option<io::Result<Sockets>>) -> Result<Vec<Stall>, String> {
        let services = self.services.borrow().clone();
        // Containers and guests run in scopes beside the oneshot that started them, which is taken to be the last one.
        let launcher = services.iter().find(|service| service.remains_active);
        let mut stalls = Vec::new();

        for service in &services {
            let sockets = sockets.get_or_insert_with(Sockets::read).as_ref().map_err(io::Error::to_string)?;
            let mut cgroups = vec![service.cgroup.clone()];
            if let Some(slice) = service.cgroup.parent().filter(|_| Some(service) == launcher) {
                cgroups.extend(subdirectories(slice).filter(|path| path.extension().is_none_or(|it| it != "service")));
            }
            let progress = self.progress.entry(service.unit.clone()).or_default();
            stalls.extend(progress.update(service, sockets.sample(service, &cgroups), Instant::now()));
        }
        Ok(stalls)
    }
}

fn run(mut groups: Vec<ScannedGroup>, events: &mpsc::Sender<(GroupId, GroupEvent)>) {
    while !events.is_closed() {
        std::thread::sleep(SCAN_INTERVAL);
        let mut sockets = None;
        for group in &mut groups {
            let stalls = group.scan(&mut sockets);
            // A stall is repeated, so that the main loop wakes up to time it.
            if stalls != group.reported || stalls.as_ref().is_ok_and(|stalls| !stalls.is_empty()) {
                group.reported = stalls.clone();
                let _ = events.blocking_send((group.id, GroupEvent::Stalls(stalls)));
            }
        }
    }
}

/// Starts the thread, which exits with the main loop.
pub fn start(groups: Vec<(GroupId, watch::Receiver<Vec<Service>>)>, events: mpsc::Sender<(GroupId, GroupEvent)>) {
    let scanned = |(id, services)| ScannedGroup { id, services, progress: BTreeMap::new(), reported: Ok(Vec::new()) };
    let groups = groups.into_iter().map(scanned).collect();
    if let Err(error) = std::thread::Builder::new().name("services".into()).spawn(move || run(groups, &events)) {
        tracing::warn!("cannot start the thread that detects hung services: {error}");
    }
}
