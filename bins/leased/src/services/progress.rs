//! Finds the stalls of one service in its successive samples.

use super::queue::Queue;
use super::rules::Rule;
use super::state::{Phase, Scan, Service, Stall, Symptom};
use hotspare_address::queues::Port;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

pub const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// A server counts as busy for this long after it last worked for a client.
const BUSY_TIME: Duration = Duration::from_secs(10);
/// A connection that lasts longer than this is hardly that of a probe.
const PATIENT_CLIENT: Duration = Duration::from_millis(1500);
/// Processes that outlive their start command by this long are expected to keep running.
const LONG_RUNNING: Duration = Duration::from_secs(5);
/// A reload or stop does not explain a wait that had already lasted this long.
const ESTABLISHED_WAIT: Duration = Duration::from_secs(5);
/// Without a start timeout, an idle server counts as new for this long.
const NEW_TIME: Duration = Duration::from_secs(300);
/// The share of a processor that shows work on a start. A server that answers also needs some for its error replies.
const STARTING_LOAD: f64 = 0.02;
const ANSWERING_LOAD: f64 = 0.5;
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
    /// A signal or a debugger has stopped a process, so nothing excuses a queue.
    pub is_suspended: bool,
    /// A process has a network namespace of its own.
    pub has_own_network: bool,
    /// The clients in such namespaces, while a probe fails.
    pub contained: Queue,
    pub has_failing_probe: bool,
    /// How long clients had waited on a Unix socket before its owner was known.
    pub delay: Duration,
}

impl Sample {
    /// Returns whether the costly list of connections can show anything.
    pub fn needs_clients(&self) -> bool {
        self.has_failing_probe || self.ports.values().any(|it| it.length > 0)
    }
}

/// The clients that a server had around the time when a probe began to fail, or when it last answered one.
struct Occupation {
    /// From when each of them counts.
    clients: BTreeMap<u64, Instant>,
    since: Instant,
    has_answered: bool,
}

/// The time for which a queue has not advanced.
struct Wait {
    since: Instant,
    first_length: usize,
    last_work: Option<Instant>,
    /// When the server last had a client or worked for one.
    last_client: Option<Instant>,
    /// It began with a reload or a stop, which systemd's own timeouts limit.
    is_from_transition: bool,
}

/// The progress of one service.
#[derive(Default)]
pub struct Progress {
    invocation: String,
    reloaded: Option<Instant>,
    previous: Sample,
    waits: BTreeMap<Port, Wait>,
    occupation: Option<Occupation>,
    has_served: bool,
    has_listened: bool,
    /// This or an earlier invocation has listened on a port.
    was_server: bool,
    is_long_running: bool,
    dead_since: Option<Instant>,
    /// The start of the current measurement of the load, and the CPU time then.
    load_since: Option<(Instant, u64)>,
    is_computing: bool,
}

impl Progress {
    pub fn new(was_server: bool) -> Self {
        Self {
            was_server,
            ..Self::default()
        }
    }

    /// Adds what a new sample shows to `scan`.
    pub fn scan(&mut self, service: &Service, sample: Sample, now: Instant, scan: &mut Scan) {
        if !sample.ports.is_empty() {
            scan.ports
                .insert(service.unit.clone(), sample.ports.keys().copied().collect());
        }
        scan.stalls.extend(self.update(service, sample, now));
        if self.has_listened {
            scan.servers.push(service.invocation.clone());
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

    fn update(&mut self, service: &Service, mut sample: Sample, now: Instant) -> Vec<Stall> {
        if self.invocation != service.invocation {
            *self = Self {
                invocation: service.invocation.clone(),
                ..Self::new(self.was_server)
            };
        }
        if !service.came_up || matches!(service.phase, Phase::Stopped | Phase::AwaitingRestart) {
            return Vec::new();
        }

        if let Some(at) = service.reloaded {
            sample.age = sample.age.min(now - at);
            self.has_served &= self.reloaded.replace(at) == Some(at);
        }
        self.update_waits(service, &sample, now);
        self.update_processes(service, &sample, now);
        self.update_load(&sample, now);
        let occupied = self.update_occupation(&sample, now);
        self.previous = sample;

        let mut stalls = Vec::from_iter(self.waits.iter().filter_map(|(port, wait)| {
            let (symptom, progressed) = self.rate(service, *port, wait, now)?;
            Some(Stall {
                progressed: progressed.unwrap_or(wait.since),
                ..Stall::new(service, symptom, wait.since)
            })
        }));

        let was_server = self.was_server;
        let is_opening = (was_server || service.is_known_server)
            && !self.has_listened
            && self.previous.age < service.start_timeout;
        let opening_since = if is_opening && self.dead_since.is_none() {
            service.entered
        } else {
            None
        };
        let others = [
            (Symptom::Died { was_server }, self.dead_since),
            (Symptom::Occupied, occupied),
            (Symptom::Computing, self.is_computing.then_some(now)),
            (Symptom::Starting(None), opening_since),
        ];
        stalls.extend(
            others
                .into_iter()
                .filter_map(|(symptom, since)| Some(Stall::new(service, symptom, since?))),
        );
        stalls
    }

    /// Returns what a wait shows, and the last progress during it.
    fn rate(
        &self,
        service: &Service,
        port: Port,
        wait: &Wait,
        now: Instant,
    ) -> Option<(Symptom, Option<Instant>)> {
        let sample = &self.previous;
        let is_unlimited = service.start_timeout == Duration::MAX;
        let new_time = if is_unlimited && Rule::OldServerIsNotStarting.applies() {
            NEW_TIME
        } else {
            service.start_timeout
        };
        let age = sample.age.saturating_sub(now - wait.since);
        let is_new = !self.has_served && age < new_time;
        // Podman reserves a published port with a listener, and the firewall leads the clients past it.
        let is_reserved = sample.has_own_network
            && !self.has_served
            && service.sockets.is_empty()
            && !matches!(port, Port::Unix(_));
        // A TCP server may have a UDP socket only for sending. Real clients repeat their datagrams.
        let is_stray = matches!(port, Port::Udp(_))
            && sample.ports.keys().any(|port| matches!(port, Port::Tcp(_)))
            && sample.ports[&port].length <= wait.first_length.min(STRAY_BYTES_MAX);

        Some(match wait.last_client {
            at if sample.is_suspended => (Symptom::Suspended(port), at),
            _ if is_stray || is_reserved => return None,
            _ if wait.is_from_transition => (Symptom::Busy(port), Some(now)),
            _ if is_new && wait.last_work.is_none() => (
                Symptom::Starting(Some(port)),
                service.entered.max(service.reloaded),
            ),
            Some(at) if now - at < BUSY_TIME => (Symptom::Busy(port), wait.last_work),
            at => (Symptom::Hung(port), at),
        })
    }

    /// Returns the last progress of a server whose clients can explain a probe's timeouts. New connections prove
    /// nothing, because a deadlocked server may accept them too.
    fn update_occupation(&mut self, sample: &Sample, now: Instant) -> Option<Instant> {
        if !sample.has_failing_probe || sample.is_suspended {
            self.occupation = None;
            return None;
        }

        let queues = sample.ports.values().chain([&sample.contained]);
        let open = BTreeSet::from_iter(queues.flat_map(Queue::open));
        let has_answered = self.occupation.is_some()
            && self.has_progressed(sample, |queue, earlier| {
                queue.has_transferred(earlier, |it| it.written)
            });
        if has_answered {
            self.occupation = None;
        }
        let occupation = self.occupation.get_or_insert_with(|| Occupation {
            clients: open.iter().map(|id| (*id, now)).collect(),
            since: now,
            has_answered,
        });

        if now - occupation.since < BUSY_TIME {
            for id in &open {
                occupation
                    .clients
                    .entry(*id)
                    .or_insert(now + PATIENT_CLIENT);
            }
        }

        let mut clients = open.iter().filter_map(|id| occupation.clients.get(id));
        let is_occupied = clients.any(|from| now >= *from)
            || sample.ports.values().any(Queue::has_client) && !self.waits.is_empty()
            || sample.contained.has_client() && sample.contained.length > 0
            || occupation.has_answered && now - occupation.since < BUSY_TIME;
        is_occupied.then_some(occupation.since)
    }

    fn update_load(&mut self, sample: &Sample, now: Instant) {
        if !sample.needs_clients() {
            self.load_since = None;
            self.is_computing = false;
            return;
        }
        let (since, before) = *self.load_since.get_or_insert((now, sample.cpu_time));
        if now - since >= BUSY_TIME {
            let used = Duration::from_micros(sample.cpu_time.saturating_sub(before));
            let needed = if self.has_served {
                ANSWERING_LOAD
            } else {
                STARTING_LOAD
            };
            self.is_computing = used.div_duration_f64(now - since) >= needed;
            self.load_since = Some((now, sample.cpu_time));
        }
    }

    fn update_processes(&mut self, service: &Service, sample: &Sample, now: Instant) {
        self.has_listened |=
            sample.has_processes && sample.ports.keys().any(|it| !matches!(it, Port::Unix(_)));
        self.was_server |= self.has_listened;
        self.is_long_running |=
            self.was_server || sample.has_processes && sample.age >= LONG_RUNNING;

        // A helper process can outlive the server.
        let is_gone = self.is_long_running && !sample.has_processes
            || self.has_listened && sample.ports.is_empty();
        let is_unwatched = service.main_pid == 0 && service.phase != Phase::InTransition;
        self.dead_since = (is_unwatched && is_gone).then(|| self.dead_since.unwrap_or(now));
    }

    /// Returns whether the server has closed a connection since the previous sample, or one of its ports `has_changed`.
    fn has_progressed(&self, sample: &Sample, has_changed: fn(&Queue, &Queue) -> bool) -> bool {
        let mut pairs = sample
            .ports
            .iter()
            .filter_map(|(port, queue)| Some((queue, self.previous.ports.get(port)?)));
        pairs.any(|(queue, earlier)| has_changed(queue, earlier))
            || sample.last_close.is_some_and(|ago| ago <= SCAN_INTERVAL)
    }

    fn update_waits(&mut self, service: &Service, sample: &Sample, now: Instant) {
        let cpu_time = sample.cpu_time.saturating_sub(self.previous.cpu_time);
        let has_worked = self.has_progressed(sample, |queue, earlier| {
            queue.has_transferred(earlier, |it| it.read + it.written)
                || queue.has_advanced(earlier)
                || queue.has_accepted(earlier)
        });
        let has_client = sample.ports.values().any(Queue::has_client);
        let has_udp = sample.ports.keys().any(|it| matches!(it, Port::Udp(_)));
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

            let mut wait = match waits.remove(port) {
                Some(wait) if !has_advanced => wait,
                _ => Wait {
                    since: earlier.map_or(now - sample.delay, |_| now),
                    first_length: queue.length,
                    last_work: None,
                    last_client: None,
                    is_from_transition: false,
                },
            };
            wait.is_from_transition |=
                is_in_transition && now - wait.last_client.unwrap_or(wait.since) < ESTABLISHED_WAIT;
            if wait.since < now && !sample.is_suspended {
                // The kernel does not count UDP reads, and a saturated server's queue can keep its length.
                let reads_udp = matches!(port, Port::Udp(_)) || has_udp && has_client;
                if has_worked || reads_udp && cpu_time > 0 {
                    wait.last_work = Some(now);
                }
            }
            if wait.last_work == Some(now) || has_client && !sample.is_suspended {
                wait.last_client = Some(now);
            }
            self.waits.insert(*port, wait);
        }
    }
}
