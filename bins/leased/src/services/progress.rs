//! Finds the stalls of one service in its successive samples.

use super::queue::Queue;
use super::state::{Phase, Service, Stall, Symptom};
use hotspare_address::queues::Port;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

pub const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// A server counts as busy for this long after it last worked for a client.
const BUSY_TIME: Duration = Duration::from_secs(10);
/// Microseconds of CPU time between two scans that show more than the timers of an idle process.
const INITIALISING_CPU_TIME: u64 = 20_000;
/// A server may initialise for its `TimeoutStartSec=`, but no longer than this.
const INITIALISING_TIME_MAX: Duration = Duration::from_secs(300);
/// Processes that outlive their start command by this long are expected to keep running.
const LONG_RUNNING: Duration = Duration::from_secs(5);
/// A reload or stop does not explain a wait that had already lasted this long.
const ESTABLISHED_WAIT: Duration = Duration::from_secs(5);
/// A longer UDP queue holds more than one stray datagram.
const STRAY_BYTES_MAX: usize = 8192;

/// One observation of a service.
#[derive(Clone, Default)]
pub struct Sample {
    /// The time since the unit became active.
    pub age: Duration,
    pub ports: BTreeMap<Port, Queue>,
    /// The time since the server last closed a connection.
    pub last_close: Option<Duration>,
    pub has_processes: bool,
    pub cpu_time: u64,
    /// A signal or a debugger has stopped the main process, so nothing excuses a queue.
    pub is_suspended: bool,
}

/// The time for which a queue has not advanced.
struct Wait {
    since: Instant,
    first_length: usize,
    last_work: Option<Instant>,
    may_be_starting: bool,
    /// It began with a reload or a stop, which systemd's own timeouts limit.
    is_from_transition: bool,
}

/// The progress of one service.
#[derive(Default)]
pub struct Progress {
    invocation: String,
    previous: Sample,
    waits: BTreeMap<Port, Wait>,
    has_served: bool,
    has_listened: bool,
    /// This or an earlier invocation has listened on a port.
    was_server: bool,
    is_long_running: bool,
    dead_since: Option<Instant>,
}

impl Progress {
    pub fn new(was_server: bool) -> Self {
        Self {
            was_server,
            ..Self::default()
        }
    }

    /// Returns whether a queue has stood still for several scans.
    pub fn is_waiting(&self, now: Instant) -> bool {
        self.waits
            .values()
            .any(|wait| now - wait.since >= SCAN_INTERVAL * 2)
    }

    /// Returns whether the service's queues were empty, and none of them is among the ports that are `queued` now.
    pub fn is_idle(&self, queued: &[Port]) -> bool {
        self.waits.is_empty() && !queued.iter().any(|it| self.previous.ports.contains_key(it))
    }

    pub fn update(&mut self, service: &Service, sample: Sample, now: Instant) -> Vec<Stall> {
        if self.invocation != service.invocation {
            *self = Self {
                invocation: service.invocation.clone(),
                ..Self::new(self.was_server)
            };
        }
        if !service.came_up || matches!(service.phase, Phase::Stopped | Phase::AwaitingRestart) {
            return Vec::new();
        }

        self.update_waits(service, &sample, now);
        self.update_processes(service, &sample, now);
        self.previous = sample;

        let waits = self
            .waits
            .iter()
            .filter_map(|(port, wait)| self.rate(service, *port, wait, now));
        let death = self.dead_since.map(|since| {
            (
                Symptom::Died {
                    was_server: self.was_server,
                },
                since,
            )
        });
        let Service {
            unit, invocation, ..
        } = service;
        let stall = |(symptom, since)| Stall {
            unit: unit.clone(),
            invocation: invocation.clone(),
            symptom,
            since,
        };
        waits.chain(death).map(stall).collect()
    }

    /// Returns what a wait shows, and since when.
    fn rate(
        &self,
        service: &Service,
        port: Port,
        wait: &Wait,
        now: Instant,
    ) -> Option<(Symptom, Instant)> {
        let sample = &self.previous;
        let is_new =
            !self.has_served && sample.age < service.start_timeout.min(INITIALISING_TIME_MAX);
        // A TCP server may have a UDP socket only for sending. Real clients repeat their datagrams.
        let is_stray = matches!(port, Port::Udp(_))
            && sample.ports.keys().any(|port| matches!(port, Port::Tcp(_)))
            && sample.ports[&port].length <= wait.first_length.min(STRAY_BYTES_MAX);

        Some(match wait.last_work {
            at if sample.is_suspended => (Symptom::Hung(port), at.unwrap_or(wait.since)),
            _ if is_stray => return None,
            _ if wait.is_from_transition => (Symptom::Busy(port), wait.since),
            _ if is_new && wait.may_be_starting => (Symptom::Starting(port), wait.since),
            Some(at) if now - at < BUSY_TIME => (Symptom::Busy(port), wait.since),
            at => (Symptom::Hung(port), at.unwrap_or(wait.since)),
        })
    }

    fn update_processes(&mut self, service: &Service, sample: &Sample, now: Instant) {
        self.has_listened |= sample.has_processes && !sample.ports.is_empty();
        self.was_server |= self.has_listened;
        self.is_long_running |=
            self.was_server || sample.has_processes && sample.age >= LONG_RUNNING;

        // A helper process can outlive the server.
        let is_gone = self.is_long_running && !sample.has_processes
            || self.has_listened && sample.ports.is_empty();
        let is_unwatched = service.main_pid == 0 && service.phase != Phase::InTransition;
        self.dead_since = (is_unwatched && is_gone).then(|| self.dead_since.unwrap_or(now));
    }

    /// Returns whether the server has done something for a client of any of its ports since the previous sample.
    fn has_worked(&self, sample: &Sample) -> bool {
        let mut pairs = sample
            .ports
            .iter()
            .filter_map(|(port, queue)| Some((queue, self.previous.ports.get(port)?)));
        pairs.any(|(queue, earlier)| queue.has_transferred(earlier) || queue.has_advanced(earlier))
            || sample.last_close.is_some_and(|ago| ago <= SCAN_INTERVAL)
    }

    fn update_waits(&mut self, service: &Service, sample: &Sample, now: Instant) {
        let cpu_time = sample.cpu_time.saturating_sub(self.previous.cpu_time);
        let has_worked = self.has_worked(sample);
        let is_in_transition = service.phase == Phase::InTransition;
        let mut waits = std::mem::take(&mut self.waits);
        waits.retain(|_, wait| is_in_transition || !wait.is_from_transition);
        self.has_served |= sample
            .last_close
            .is_some_and(|ago| ago + SCAN_INTERVAL < sample.age);

        for (port, queue) in &sample.ports {
            let earlier = self.previous.ports.get(port);
            let has_advanced = earlier.is_some_and(|earlier| queue.has_advanced(earlier));
            self.has_served |= has_advanced || !queue.accepted.is_empty();
            if queue.length == 0 {
                continue;
            }

            let mut wait = waits
                .remove(port)
                .filter(|_| !has_advanced)
                .unwrap_or(Wait {
                    since: now,
                    first_length: queue.length,
                    last_work: None,
                    may_be_starting: earlier.is_none() || !service.sockets.is_empty(),
                    is_from_transition: false,
                });
            wait.is_from_transition |=
                is_in_transition && now - wait.last_work.unwrap_or(wait.since) < ESTABLISHED_WAIT;
            if wait.since < now && !sample.is_suspended {
                wait.may_be_starting |= cpu_time >= INITIALISING_CPU_TIME;
                // The kernel does not count UDP reads, and a saturated server's queue can keep its length.
                if has_worked || matches!(port, Port::Udp(_)) && cpu_time > 0 {
                    wait.last_work = Some(now);
                }
            }
            self.waits.insert(*port, wait);
        }
    }
}
