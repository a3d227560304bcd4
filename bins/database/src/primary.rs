//! Promotes the local database and maintains the in-sync set (U3 to U7).
//!
//! Writes always wait for at least the nodes that the voters may have recorded. A node is added by waiting first and
//! recording afterwards, and dropped in the opposite order. After any error, everything starts again from a set that
//! contains only this node, which is always correct. The set shrinks only while this node can write, because a primary
//! that cannot commit needs its standbys as successors.

mod handover;
mod members;

use crate::adapter::{Adapter, Replication, Stamp, Wait, finding};
use crate::cluster::{GroupClient, LeaseClient, Peer, Reporter};
use crate::data_directory::is_full;
use crate::disk_probe::DiskProbe;
use crate::{error, select};
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_daemon::notify;
use hotspare_daemon::say_error;
use hotspare_ipc::replica::{
    PeerProgress, ReplicaAction, ReplicaClient, ReplicaError, ReplicaRecord, SyncState,
};
use hotspare_os::prelude::*;
use members::{Members, Progress, Step};
use std::thread;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The poll interval while clients wait for the promotion.
const PROMOTION_POLL_INTERVAL: Duration = Duration::from_millis(10);
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// How long a running database may be unusable before the group fails over, provided that it has a successor.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a database without a backlog may lack the recorded stamp.
const STAMP_TIMEOUT: Duration = Duration::from_secs(3);
/// How long one attempt waits for a test write.
const DISK_TIMEOUT: Duration = Duration::from_secs(10);
/// How long one attempt waits for the voters.
const VOTE_TIMEOUT: Duration = Duration::from_secs(1);

struct Primary {
    cluster: GroupClient,
    adapter: Box<dyn Adapter>,
    leased: LeaseClient,
    /// The latest settled record.
    record: ReplicaRecord,
    /// The database has been promoted at least once.
    ready: bool,
    /// The last time the database was seen working, or stopped by an operator.
    alive: Instant,
    /// Keeps the status from being OK while a restarted database runs but is still read-only, or a stamp is overdue.
    outage: Reporter,
    standbys: handover::Standbys,
    disk: DiskProbe,
    /// The database has refused the last stamp, or did not complete it.
    stamp_failed: bool,
}

/// Why [`Primary::serve`] ended.
enum Interruption {
    /// The database may recover, for example because it is being restarted.
    Error(Failure),
    /// This node must not be primary.
    Fatal(Failure),
    Reconfigured,
}

impl From<Failure> for Interruption {
    fn from(failure: Failure) -> Self {
        Self::Error(failure)
    }
}

/// Runs until systemd stops the service. An error makes the group fail over.
pub fn run(cluster: GroupClient) -> Result {
    let mut primary = Primary {
        adapter: select::open_for(&cluster)?,
        leased: LeaseClient::new(&cluster.group),
        record: ReplicaRecord::default(),
        ready: false,
        alive: Instant::now(),
        outage: Reporter::new(&cluster.group),
        standbys: handover::Standbys::default(),
        disk: DiskProbe::default(),
        stamp_failed: false,
        cluster,
    };

    let mut logged = String::new();
    loop {
        let Err(interruption) = primary.serve();
        let failure = match interruption {
            Interruption::Fatal(failure) => return Err(failure),
            Interruption::Reconfigured => continue,
            Interruption::Error(failure) => failure,
        };

        let text = failure.to_string();
        if logged != text {
            say_error!("{text}");
            notify::status(&text);
            logged = text;
        }
        primary.share(Replication::default());
        let unit = &primary.cluster.unit;
        primary.outage.send(vec![Reason::new(
            Cause::UnitStopped,
            format!("{unit} is not writable"),
        )]);

        if unit.has_failed()? && !(primary.ready && unit.read()?.last_invocation().was_stopped()) {
            fail!(
                No,
                "{unit} has failed",
                help = "For the cause, run: journalctl -u {unit}"
            );
        }

        // As for any unit of a group, a manual stop causes no failover.
        if primary.ready && unit.state()? != "active" {
            primary.alive = Instant::now();
        }
        if primary.alive.elapsed() > FAILURE_TIMEOUT.max(primary.cluster.disk_timeout) {
            // Stopping the only server helps nobody, but `hotspare setup` must learn that the first promotion has failed.
            if primary.record.stamp == 0 || primary.cluster.has_successor() {
                return Err(failure);
            }
            thread::sleep(REPORT_INTERVAL);
        }

        notify::ping_watchdog();
        thread::sleep(POLL_INTERVAL);
    }
}

impl Primary {
    fn serve(&mut self) -> Result<std::convert::Infallible, Interruption> {
        self.promote()?;
        self.adapter.set_wait(&self.wait(&[]))?;
        self.adapter.admit(&self.cluster)?;
        // The previous primary may have stored the next number without recording it.
        let (stamp, position) = self.write_stamp(2)?;
        self.record(&[], stamp)?;

        let mut members = Members::new(position, self.cluster.silence_max, Instant::now());
        let mut reported = Instant::now();
        loop {
            let had_pending_stamp = self.adapter.has_pending_stamp();
            let replication = self.adapter.replication(&self.cluster);
            let replication = replication.inspect_err(|_| self.stamp_failed = had_pending_stamp)?;
            self.alive = Instant::now();
            notify::ping_watchdog();

            if let Some(step) = members.next(&replication, Instant::now()) {
                self.perform(step, &mut members)?;
                continue;
            }
            if reported.elapsed() >= REPORT_INTERVAL {
                reported = Instant::now();
                self.report(&replication);
                let overdue = members
                    .is_stamp_overdue(reported)
                    .then(|| members.awaited().join(" or "));
                let text = overdue.map(|nodes| {
                    format!(
                        "{nodes} has not confirmed the last stamp (check for locks, and that \
                         it applies its log)"
                    )
                });
                let stalled = members.find_stalled(&replication, reported).map(|node| {
                    format!(
                        "{node} does not apply its log (check for a pause, and for queries \
                         that block it)"
                    )
                });
                self.outage.send(
                    text.or(stalled)
                        .map(finding)
                        .into_iter()
                        .chain(self.adapter.stamp_finding())
                        .collect(),
                );
                self.reload()?;
            }

            self.share(replication);
            thread::sleep(POLL_INTERVAL);
        }
    }

    fn share(&self, mut replication: Replication) {
        replication
            .connections
            .retain(|standby| self.record.in_sync.contains(&standby.node));
        *self
            .standbys
            .lock()
            .expect("no thread panics with the lock") = replication;
    }

    /// U3: verifies the data, records this node alone, and only then makes the database writable.
    fn promote(&mut self) -> Result<(), Interruption> {
        self.record = self.vote(|client| client.read(VOTE_TIMEOUT))?;
        let mut progress = Progress::new(0, Instant::now());
        let mut recorded = false;

        loop {
            let seen = self.adapter.observe()?;
            if seen.applied != progress.position || seen.applying {
                progress = Progress::new(seen.applied, Instant::now());
            }
            if let Some(damage) = &seen.damage {
                return self.refuse_promotion(error(damage));
            }
            if seen.needs_restart {
                self.cluster.unit.stop()?;
                self.cluster.unit.start()?;
                continue;
            }

            // Every start is read-only (U1), so this is the server that was verified. A dump may have replaced its stamp.
            let is_verified = self.ready && seen.writable;
            if !recorded && self.adapter.drain()? && (is_verified || seen.has_stamp(&self.record)) {
                if seen.writable {
                    self.ensure_writes_complete()?;
                } else if self.ready && self.record.in_sync.len() > 1 {
                    self.ensure_room_after_restart()?;
                }
                self.record(&[], self.record.stamp)?;
                recorded = true;
                progress.since = Instant::now();
            }
            if recorded && self.adapter.promote(&self.wait(&[]))? {
                break;
            }

            let stalled = progress.since.elapsed();
            if !recorded && !seen.backlog && stalled > STAMP_TIMEOUT {
                return self.refuse_promotion(error(
                    "its data is older than the last recorded write, so it was restored or emptied",
                ));
            }
            if !recorded && stalled > FAILURE_TIMEOUT && self.cluster.has_successor() {
                return self.refuse_promotion(error("it does not apply its log"));
            }
            if seen.backlog && stalled > POLL_INTERVAL {
                self.adapter.resume_apply()?;
            }

            self.alive = Instant::now();
            notify::ping_watchdog();
            thread::sleep(PROMOTION_POLL_INTERVAL);
        }

        self.outage.send(Vec::new());
        say_error!(
            "{} is writable in epoch {}",
            self.cluster.unit,
            self.record.epoch
        );
        notify::ready("no standby is in sync");
        if !std::mem::replace(&mut self.ready, true) {
            let cluster = self.cluster.clone();
            let standbys = self.standbys.clone();
            thread::spawn(move || handover::serve(&cluster, &standbys));
        }
        Ok(())
    }

    fn refuse_promotion(&self, cause: Failure) -> Result<(), Interruption> {
        Err(Interruption::Fatal(
            cause.prefix(format!("cannot promote {}", self.cluster.unit)),
        ))
    }

    /// Fails if the database, which is writable, cannot store a write.
    fn ensure_writes_complete(&mut self) -> Result {
        notify::ping_watchdog();
        self.disk.check(self.adapter.directories()?, DISK_TIMEOUT)?;
        if self.stamp_failed && self.cluster.has_successor() {
            self.adapter.test_write(&self.stamp(1))?;
            self.stamp_failed = false;
        }
        Ok(())
    }

    /// Fails over if the database has restarted on a full disk. Valkey exits at its next write, and by then its standby
    /// would have left the in-sync set.
    fn ensure_room_after_restart(&self) -> Result<(), Interruption> {
        for directory in self.adapter.directories()? {
            if is_full(&directory)? && self.cluster.has_successor() {
                return self.refuse_promotion(failure!(
                    No,
                    "the file system of {} is full",
                    directory.display(),
                    help = "Make room on it."
                ));
            }
        }
        Ok(())
    }

    fn perform(&mut self, step: Step, members: &mut Members) -> Result<(), Interruption> {
        match step {
            Step::Drop { node, in_sync } => {
                self.ensure_writes_complete()?;
                say_error!("{node} has stopped replicating; removing it from the in-sync set");
                self.record(&in_sync, self.record.stamp)?;
                self.adapter.set_wait(&self.wait(members.awaited()))?;
            }
            Step::Add => self.adapter.set_wait(&self.wait(members.awaited()))?,
            Step::Stamp => {}
            Step::Record { stamp } => return self.record(members.awaited(), stamp),
        }
        let (stamp, position) = self.write_stamp(1)?;
        members.stamped(stamp, position, Instant::now());
        Ok(())
    }

    fn wait(&self, nodes: &[String]) -> Wait {
        match nodes {
            [] if self.cluster.strict => Wait::Forever,
            [] => Wait::None,
            nodes => Wait::All(nodes.to_vec()),
        }
    }

    fn stamp(&self, increment: u64) -> Stamp {
        Stamp {
            generation: self.record.generation.clone().unwrap_or_default(),
            number: self.record.stamp + increment,
        }
    }

    /// Stores the recorded stamp plus `increment`, and returns it with its log position.
    fn write_stamp(&mut self, increment: u64) -> Result<(u64, u64)> {
        let stamp = self.stamp(increment);
        let position = self.adapter.write_stamp(&stamp);
        self.stamp_failed = position.is_err();
        Ok((stamp.number, position?))
    }

    /// Records this node and `standbys` as the in-sync set.
    fn record(&mut self, standbys: &[String], stamp: u64) -> Result<(), Interruption> {
        let set = [std::slice::from_ref(&self.cluster.me), standbys].concat();
        let epoch = self.record.epoch;
        let record = self.vote(|client| client.record(epoch, &set, stamp, VOTE_TIMEOUT))?;
        if record.in_sync != self.record.in_sync {
            let text = format!("in sync: {}", record.in_sync.join(", "));
            say_error!("{text}");
            notify::status(&text);
        }
        self.record = record;
        Ok(())
    }

    /// Repeats a request until the voters have settled it. If they cannot, the lease ends and the gate kills this process.
    fn vote(
        &mut self,
        request: impl Fn(&mut ReplicaClient) -> Result<ReplicaRecord, ReplicaError>,
    ) -> Result<ReplicaRecord, Interruption> {
        loop {
            match self.leased.with(&request) {
                Ok(record) if record.primary && record.settled => return Ok(record),
                Ok(_) => return Err(error("this node is not the primary").into()),
                Err(ReplicaError::Control(_) | ReplicaError::Unconfirmed) => {}
                Err(refused) => {
                    return Err(failure!(No, "cannot record the in-sync set: {refused}").into());
                }
            }
            notify::ping_watchdog();
            thread::sleep(PROMOTION_POLL_INTERVAL);
        }
    }

    /// Starts again if the candidates or the mode have changed.
    fn reload(&mut self) -> Result<(), Interruption> {
        let changed = self
            .cluster
            .is_outdated()
            .then(|| GroupClient::load(&self.cluster.group));
        let Some(Ok(Some(cluster))) = changed else {
            return Ok(());
        };
        let same = cluster.replicates_like(&self.cluster);
        self.cluster = cluster;
        if same {
            Ok(())
        } else {
            Err(Interruption::Reconfigured)
        }
    }

    fn report(&mut self, replication: &Replication) {
        let mut peers = Vec::new();
        for Peer { name: node, .. } in &self.cluster.peers {
            let connection = replication.connection(node);
            let clone_percent = replication
                .clones
                .iter()
                .find(|(name, _)| name == node)
                .map(|(_, percent)| *percent);
            let state = match (connection, clone_percent) {
                _ if self.record.in_sync.contains(node) => SyncState::InSync,
                (_, Some(_)) => SyncState::Cloning,
                (Some(_), _) => SyncState::CatchingUp,
                (None, None) => SyncState::Disconnected,
            };
            let lag_bytes = connection.map(|connection| connection.lag_bytes);
            peers.push(PeerProgress {
                node: node.clone(),
                state,
                lag_bytes,
                clone_percent,
            });
        }

        let _ = self.leased.call(ReplicaAction::Progress { peers }); // the lease client may be restarting
    }
}
