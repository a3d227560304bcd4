//! Inspects the running database with fresh logins, and reports the findings to the lease client.
//!
//! It has a thread and an adapter of its own, so a slow check never delays replication or a promotion.

use crate::adapter::{Adapter, LOGIN_TIMEOUT, Role, finding, is_same_problem, last_resort};
use crate::cluster::{GroupClient, LeaseClient, Reporter};
use crate::data_directory::is_full;
use crate::disk_probe::DiskProbe;
use crate::settings::differences;
use crate::{listeners, select};
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_daemon::say_error;
use hotspare_ipc::replica::{Inspection, ReplicaAction};
use hotspare_os::prelude::*;
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(5);
/// A round that takes longer is reported.
const ROUND_TIMEOUT: Duration = Duration::from_secs(60);
const INSPECTION_INTERVAL: Duration = Duration::from_secs(30);
/// An inspection of many tables is slow, so the next one waits at least this many times as long as it took.
const INSPECTION_PAUSE_FACTOR: u32 = 10;
/// After this many rounds, a primary that hangs or whose disk is full or stalled fails over.
const UNUSABLE_ROUNDS_MAX: u32 = 3;

struct Monitor<'a> {
    cluster: &'a GroupClient,
    adapter: Box<dyn Adapter>,
    leased: LeaseClient,
    inspection: Inspection,
    inspect_at: Instant,
    /// The earliest time for the next inspection, which applies while there are findings.
    reinspect_at: Instant,
    unusable_rounds: u32,
    unusable_since: Instant,
    disk: DiskProbe,
}

/// Runs until the configuration changes.
pub fn run(cluster: &GroupClient) {
    let mut reporter = Reporter::new(&cluster.group);
    let (sender, rounds) = channel();
    let monitored = cluster.clone();
    thread::spawn(move || run_rounds(&monitored, &sender));

    let mut previous = Vec::new();
    loop {
        let round = rounds.recv_timeout(ROUND_TIMEOUT);
        if cluster.is_outdated() {
            return;
        }
        let Ok(found) = round else {
            let stuck = finding(format!(
                "the checks of {} do not finish (see its log, and its disks)",
                cluster.unit
            ));
            reporter.send(previous.iter().cloned().chain([stuck]).collect());
            thread::sleep(INTERVAL);
            continue;
        };

        // A restart or a role change makes a check fail once.
        let is_repeated = |reason: &&Reason| {
            previous
                .iter()
                .any(|earlier: &Reason| is_same_problem(&earlier.text, &reason.text))
        };
        reporter.send(found.iter().filter(is_repeated).cloned().collect());
        previous = found;
    }
}

/// Sends the findings of each round. Any step can block, so another thread reports them.
fn run_rounds(cluster: &GroupClient, findings: &Sender<Vec<Reason>>) {
    let mut monitor = None;
    loop {
        thread::sleep(INTERVAL);
        if cluster.is_outdated() {
            return;
        }
        let round = match &mut monitor {
            Some(monitor) => Monitor::round(monitor),
            None => Monitor::new(cluster).and_then(|new| monitor.insert(new).round()),
        };
        if let Some(monitor) = &mut monitor {
            monitor.adapter.log_out();
        }
        let found = round.unwrap_or_else(|failure| {
            vec![finding(format!(
                "cannot inspect {}: {failure}",
                cluster.unit
            ))]
        });
        if findings.send(found).is_err() {
            return;
        }
    }
}

/// Builds the finding for a server that clients cannot use.
fn not_serving(role: Role, text: String) -> Reason {
    if matches!(role, Role::Primary) {
        Reason::new(Cause::NotServing, text)
    } else {
        last_resort(role, text)
    }
}

impl Monitor<'_> {
    fn new(cluster: &GroupClient) -> Result<Monitor<'_>> {
        Ok(Monitor {
            cluster,
            adapter: select::open_for(cluster)?,
            leased: LeaseClient::new(&cluster.group),
            inspection: Inspection::default(),
            inspect_at: Instant::now(),
            reinspect_at: Instant::now(),
            unusable_rounds: 0,
            unusable_since: Instant::now(),
            disk: DiskProbe::default(),
        })
    }

    fn round(&mut self) -> Result<Vec<Reason>> {
        let cluster = self.cluster;
        let unit = &cluster.unit.0;
        let unusable_rounds = std::mem::take(&mut self.unusable_rounds);
        if unusable_rounds == 0 {
            self.unusable_since = Instant::now();
        }
        let record = self.leased.call(ReplicaAction::Read)?;
        let full = self.find_full_disk();
        // The lease client reports a server that does not run, whose data directory may even be missing.
        if !record.running || cluster.unit.state()? != "active" {
            return Ok(full.ok().flatten().map(finding).into_iter().collect());
        }

        let role = match cluster.primary(&record) {
            _ if record.primary => Role::Primary,
            Some(primary) if record.in_sync.contains(&cluster.me) => Role::InSync(primary),
            _ => Role::Detached,
        };

        let stalled = self
            .disk
            .check(self.adapter.directories()?, LOGIN_TIMEOUT)
            .err()
            .map(|it| it.to_string());
        let began = Instant::now();
        // The login also notices a data directory that has moved.
        let login = self.adapter.log_in();
        let problem = match (stalled.map_or(full, |problem| Ok(Some(problem)))?, login) {
            (Some(problem), _) => problem,
            (None, Ok(port)) => return self.examine(role, port),
            // Some clients round their timeout down.
            (None, Err(_)) if began.elapsed() >= LOGIN_TIMEOUT * 4 / 5 => {
                format!("{unit} does not answer new connections (restart it)")
            }
            (None, Err(failure)) => {
                let text = format!("a promotion could not log in to {unit}: {failure}");
                return Ok(vec![last_resort(role, text)]);
            }
        };

        self.unusable_rounds = unusable_rounds + 1;
        if record.primary
            && self.unusable_rounds >= UNUSABLE_ROUNDS_MAX
            && self.unusable_since.elapsed() >= cluster.disk_timeout
            && cluster.has_successor()
        {
            say_error!("failing over: {problem}");
            cluster.give_up()?;
        }
        Ok(vec![not_serving(role, problem)])
    }

    fn find_full_disk(&self) -> Result<Option<String>> {
        for directory in self.adapter.directories()? {
            if is_full(&directory)? {
                return Ok(Some(format!(
                    "the file system of {} is full (make room)",
                    directory.display()
                )));
            }
        }
        Ok(None)
    }

    fn examine(&mut self, role: Role, port: u16) -> Result<Vec<Reason>> {
        let cluster = self.cluster;
        let mut found = self.adapter.audit(cluster, role)?;
        let unserved = listeners::unserved(&cluster.addresses, port, self.adapter.is_dual_stack())?;
        if let Some(address) = unserved.first() {
            let text = format!(
                "{} does not listen on {address} (make it listen on *)",
                cluster.unit
            );
            found.push(if unserved == cluster.addresses {
                not_serving(role, text)
            } else {
                finding(text)
            });
        }

        let began = Instant::now();
        if began >= self.inspect_at {
            let adapter = self.adapter.as_mut();
            self.inspection = if cluster.addresses.is_empty() {
                adapter.inspect()
            } else {
                listeners::inspect(adapter)
            }?;
            self.adapter.publish(&self.inspection.settings)?;
            self.reinspect_at = began + began.elapsed() * INSPECTION_PAUSE_FACTOR;
            self.inspect_at = self.reinspect_at.max(began + INSPECTION_INTERVAL);
        }
        found.extend(self.inspection.problems.iter().map(finding));

        if let Role::InSync(primary) = role {
            let own = &self.inspection.settings;
            match self.adapter.settings_of(cluster, primary, own) {
                Ok(settings) => found.extend(
                    differences(own, &settings, &primary.name)
                        .iter()
                        .map(finding),
                ),
                Err(failure) => found.push(finding(format!(
                    "it could not reconnect to {}: {failure}",
                    primary.name
                ))),
            }
        }

        if found.iter().any(|reason| reason.cause != Cause::Notice) {
            self.inspect_at = self.reinspect_at;
        }
        Ok(found)
    }
}
