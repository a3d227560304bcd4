//! Keeps the local database replicating from the primary, repairs it when it cannot, and reports whether it can be
//! promoted (U7, U8). It runs in both roles, and changes nothing while the gate is open.

mod consumers;
mod data_check;

use crate::adapter::{Adapter, Observation};
use crate::cluster::{GroupClient, LeaseClient, Peer, runtime_file};
use crate::data_directory::is_full;
use crate::{select, tunnel};
use hotspare_daemon::say_error;
use hotspare_ipc::replica::{ReplicaAction, ReplicaRecord};
use hotspare_os::atomic_file;
use hotspare_os::prelude::*;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(5);
/// How long replication may make no progress from a reachable primary before the replica is rewound.
const REWIND_AFTER: Duration = Duration::from_secs(3);
/// The same for a clone, which is expensive.
const CLONE_AFTER: Duration = Duration::from_secs(10);
/// The same while the server is starting and cannot report its progress. It starts again if the server is busy.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(600);
/// How long an idle server may take to stop for a repair or a restart.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const CLONE_AGAIN: &str = "to clone again, run: systemctl restart 'cluster-follow*'";
/// The delay before a failed unit is started again. It doubles for failed clones.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(600);

/// Returns the file that keeps the database from starting while it is being repaired.
pub fn repair_file(group: &str) -> PathBuf {
    runtime_file(group, "repair")
}

/// Why a replica needs a clone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Symptom {
    DoesNotStart,
    /// Its data is not from the current generation.
    Unrelated,
    DoesNotReplicate,
}

impl Symptom {
    /// Returns whether another clone is pointless after one for `earlier` that has never been in sync.
    fn survives_clone_for(self, earlier: Self) -> bool {
        self == earlier || self == Self::DoesNotStart
    }
}

struct Standby<'a> {
    cluster: &'a GroupClient,
    adapter: Box<dyn Adapter>,
    leased: LeaseClient,
    consumers: consumers::ConsumerCheck,
    data_check: data_check::DataCheck,
    /// The previous observation.
    last: Option<Observation>,
    /// Since when the primary has been reachable without any progress here.
    stuck_since: Option<Instant>,
    /// A rewind has been tried since replication last worked.
    rewound: bool,
    /// The reason for the last clone, until the replica is in sync.
    cloned_for: Option<Symptom>,
    /// Why replication does not work.
    obstacle: Option<String>,
    restarted_at: Option<Instant>,
    stopping_since: Option<Instant>,
    /// The earliest time for another repair.
    next_repair: Instant,
    /// The delay after the next repair.
    repair_delay: Duration,
    maintained_at: Option<Instant>,
}

/// Runs until the configuration changes.
pub fn run(cluster: GroupClient) -> Result {
    let mut standby = Standby {
        cluster: &cluster,
        adapter: select::open_for(&cluster)?,
        leased: LeaseClient::new(&cluster.group),
        consumers: consumers::ConsumerCheck::new(&cluster.group),
        data_check: Default::default(),
        last: None,
        stuck_since: None,
        rewound: false,
        cloned_for: None,
        obstacle: None,
        restarted_at: None,
        stopping_since: None,
        next_repair: Instant::now(),
        repair_delay: RETRY_INTERVAL,
        maintained_at: None,
    };

    if std::fs::remove_file(repair_file(&cluster.group)).is_ok() {
        cluster.unit.restart()?; // an interrupted repair left it stopped
    }
    while !cluster.is_outdated() {
        if let Err(failure) = standby.step() {
            standby.note(failure.to_string());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

impl Standby<'_> {
    fn step(&mut self) -> Result {
        let unit = &self.cluster.unit;
        let stopping_since = self.stopping_since.take();
        // The record is read first, so that its stamp is never newer than an up-to-date replica's.
        let record = self.leased.call(ReplicaAction::Read)?;
        let seen = record.running.then(|| self.adapter.observe());
        let problem = match &seen {
            Some(Ok(seen)) => self
                .data_check
                .find_problem(seen, &record, &self.cluster.me),
            Some(Err(failure)) => Some(format!("{unit} does not answer: {failure}")),
            None => Some(format!("{unit} has not started as a replica")),
        };
        if let Some(Ok(seen)) = &seen {
            self.consumers
                .update(self.adapter.as_mut(), self.cluster, &record, seen);
        }

        let outside = !record.in_sync.contains(&self.cluster.me) && !record.initial;
        let obstacle = self
            .obstacle
            .clone()
            .filter(|_| outside || problem.is_some());
        self.leased.report_fitness(obstacle.or(problem))?;

        let seen = seen.and_then(Result::ok);
        if seen.is_none() {
            self.maintained_at = None;
        } else if self
            .maintained_at
            .is_none_or(|at| at.elapsed() >= MAINTENANCE_INTERVAL)
        {
            self.maintained_at = Some(Instant::now());
            tunnel::publish_port(&self.cluster.group, self.adapter.port()?)?;
            self.adapter.maintain(self.cluster)?;
        }

        if self.cluster.gate_is_open() || record.holder.as_ref() == Some(&self.cluster.me) {
            self.clear_obstacle();
            let has_outsider = record.in_sync.len() <= self.cluster.peers.len();
            let is_writable = seen.is_some_and(|seen| seen.writable);
            return if has_outsider && is_writable {
                self.adapter.serve_clone(self.cluster)
            } else {
                Ok(())
            };
        }

        let primary = self.cluster.primary(&record);
        if seen.as_ref().is_some_and(|seen| seen.writable) {
            return self.restart("is writable on a standby");
        }
        if seen.as_ref().is_some_and(|seen| seen.needs_restart) {
            return self.restart("needs the primary's higher limits");
        }

        // An existing database keeps running as it is until the cluster can promote one.
        if seen.is_none() && record.quorum && (record.initial || record.generation.is_some()) {
            match unit.state()?.as_str() {
                _ if unit.has_failed()? && !unit.start_was_cancelled()? => {
                    self.restart("has failed")?
                }
                "deactivating" => {
                    return self.await_stop(stopping_since.unwrap_or_else(Instant::now));
                }
                _ if record.running => {} // It is starting.
                "active" => self.restart("was not started as a replica")?,
                // An operator or a package upgrade has stopped it.
                _ => {
                    self.clear_obstacle();
                    return Ok(());
                }
            }
        }

        match primary {
            Some(primary) => self.replicate(primary, &record, seen),
            None => {
                self.clear_obstacle();
                // Without a primary, only the backlog can bring the stamp that makes this node eligible.
                let needs_backlog = |seen: Observation| {
                    seen.backlog && seen.damage.is_none() && !seen.has_stamp(&record)
                };
                if !outside && record.quorum && seen.is_some_and(needs_backlog) {
                    self.adapter.resume_apply()?;
                }
                Ok(())
            }
        }
    }

    fn restart(&mut self, why: &str) -> Result {
        // The gate may have opened since the last check.
        if self
            .restarted_at
            .is_some_and(|at| at.elapsed() < RETRY_INTERVAL)
            || self.cluster.gate_is_open()
        {
            return Ok(());
        }
        self.restarted_at = Some(Instant::now());
        say_error!("restarting {}, which {why}", self.cluster.unit);
        self.cluster.unit.restart()
    }

    /// Ends a restart that hangs while it stops the server. An operator's stop is left alone, because a unit that is
    /// killed has failed, and would be started again.
    fn await_stop(&mut self, since: Instant) -> Result {
        self.stuck_since = None;
        if since.elapsed() < STOP_TIMEOUT {
            self.stopping_since = Some(since);
        } else if !self.cluster.unit.has_stop_job()? {
            self.cluster.unit.kill_unless_busy();
        }
        Ok(())
    }

    fn note(&mut self, obstacle: String) {
        if self.obstacle.as_ref() != Some(&obstacle) {
            say_error!("{obstacle}");
        }
        self.obstacle = Some(obstacle);
    }

    fn clear_obstacle(&mut self) {
        self.stuck_since = None;
        self.obstacle = None;
    }

    fn replicate(
        &mut self,
        primary: &Peer,
        record: &ReplicaRecord,
        seen: Option<Observation>,
    ) -> Result {
        let last = std::mem::replace(&mut self.last, seen.clone());
        // A server cannot replicate while it starts, so that time does not count against it.
        if seen.is_some() && last.is_none() {
            self.stuck_since = None;
        }

        let stamp = seen.as_ref().and_then(|seen| seen.stamp.as_ref());
        // Two generations can have different logs under the same name, so an abandoned one is never continued.
        let abandoned =
            stamp.is_some_and(|stamp| Some(&stamp.generation) != record.generation.as_ref());
        if !abandoned {
            self.adapter.follow(self.cluster, primary)?;
        }

        if let (Some(seen), Some(last), false) = (&seen, &last, abandoned) {
            // A connection that is about to fail can look healthy once.
            let streams = seen.stream.is_some() && seen.stream == last.stream;
            if streams && record.in_sync.contains(&self.cluster.me) {
                self.rewound = false;
                self.repair_delay = RETRY_INTERVAL;
                self.cloned_for = None;
            }
            if streams || seen.applying || seen.applied != last.applied {
                self.clear_obstacle();
                return Ok(());
            }
        }

        if record.in_sync.contains(&self.cluster.me) || record.generation.is_none() {
            self.stuck_since = None;
            return Ok(());
        }
        // No repair helps, and the server continues by itself once there is room.
        if let Some(full) = self
            .adapter
            .directories()?
            .iter()
            .find(|path| is_full(path).unwrap_or(false))
        {
            self.stuck_since = None;
            self.note(format!(
                "the file system of {} is full (make room)",
                full.display()
            ));
            return Ok(());
        }
        if let Err(failure) = self.adapter.probe(self.cluster, primary) {
            self.stuck_since = None;
            self.note(format!(
                "it cannot replicate from {}: {failure}",
                primary.name
            ));
            return Ok(());
        }
        // Data without a stamp was never managed here, so it is set aside rather than rewound.
        let related = !abandoned && stamp.is_some();
        self.repair_if_stuck(primary, record, seen, related)
    }

    /// Repairs a replica that has made no progress for too long, although the primary is reachable.
    fn repair_if_stuck(
        &mut self,
        primary: &Peer,
        record: &ReplicaRecord,
        seen: Option<Observation>,
        related: bool,
    ) -> Result {
        let rewind = related && !self.rewound && self.adapter.can_rewind();
        let limit = match &seen {
            None if record.running => STARTUP_TIMEOUT,
            // The data is whole, so the next start may succeed.
            None if self.adapter.is_managed().is_ok() => CLONE_AFTER,
            Some(_) if self.rewound || (related && !rewind) => CLONE_AFTER,
            _ => REWIND_AFTER,
        };
        if self.stuck_since.get_or_insert_with(Instant::now).elapsed() < limit
            || Instant::now() < self.next_repair
        {
            return Ok(());
        }

        let unit = &self.cluster.unit;
        let is_starting = if seen.is_some() {
            unit.state()? == "activating"
        } else {
            record.running && unit.is_busy()
        };
        if is_starting {
            self.stuck_since = None;
            return Ok(());
        }

        let symptom = match seen {
            None => Symptom::DoesNotStart,
            Some(_) if related => Symptom::DoesNotReplicate,
            Some(_) => Symptom::Unrelated,
        };
        if self
            .cloned_for
            .is_some_and(|earlier| symptom.survives_clone_for(earlier))
        {
            self.note(format!(
                "a clone did not repair {unit} (see its log; {CLONE_AGAIN})"
            ));
            return Ok(());
        }
        self.repair(primary, rewind, symptom)
    }

    /// U8: stops the database, rewinds or clones it, and starts it again.
    fn repair(&mut self, primary: &Peer, rewind: bool, symptom: Symptom) -> Result {
        let cluster = self.cluster;
        let marker = repair_file(&self.cluster.group);
        // The probe may have taken long.
        let record = self
            .leased
            .report_fitness(Some("it is being repaired".into()))?;
        if record.in_sync.contains(&cluster.me) || record.holder.as_ref() != Some(&primary.name) {
            return Ok(());
        }

        atomic_file::write(&marker, b"", 0o644)
            .context(Exit::CantCreate, "cannot mark the repair")?;
        let repaired = cluster
            .unit
            .stop_or_kill(STOP_TIMEOUT)
            .and_then(|()| self.rewind_or_clone(primary, rewind, symptom));
        let _ = std::fs::remove_file(&marker);

        self.clear_obstacle();
        self.last = None;
        self.restarted_at = Some(Instant::now());
        cluster.unit.restart()?;
        repaired
    }

    fn rewind_or_clone(&mut self, primary: &Peer, rewind: bool, symptom: Symptom) -> Result {
        let cluster = self.cluster;
        let name = &primary.name;
        let mut report = |text: String| drop(self.leased.report_fitness(Some(text)));

        if rewind {
            say_error!("rewinding to the history of {name}");
            report(format!("it is rewinding to the history of {name}"));
            self.rewound = true;
            match self.adapter.rewind(cluster, primary) {
                Ok(()) => return Ok(()),
                Err(failure) => say_error!("cannot rewind: {failure}"),
            }
        }

        say_error!("cloning from {name}");
        let mut progress = |percent| report(format!("it is cloning from {name}, {percent} %"));
        progress(0);
        let cloned = self.adapter.clone_from(cluster, primary, &mut progress);

        if cloned.is_ok() {
            self.cloned_for = Some(symptom);
        } else {
            say_error!(
                "delaying the next clone by {} s",
                self.repair_delay.as_secs()
            );
        }

        self.next_repair = Instant::now() + self.repair_delay;
        self.repair_delay = RETRY_INTERVAL_MAX.min(self.repair_delay * 2);
        cloned.prefix(format!("cannot clone from {name}"))
    }
}
