//! Samples the sockets and cgroups of the services that run on this node.

use super::unix_sockets::{Ownership, UnixListeners};
use super::{Outcome, Watched};
use crate::events::GroupEvent;
use crate::services::progress::{Progress, SCAN_INTERVAL, Sample};
use crate::services::state::{Phase, Scan, ScanRequest, Service, Stall, Symptom};
use hotspare_address::queues::{self, Listener, Port};
use hotspare_daemon::cgroup;
use hotspare_os::{files, paths};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Instant;
use tokio::sync::watch;

/// Limits the cost of a scan for a server with a process for each client.
const PROCESSES_MAX: usize = 256;

/// Observes a service that runs in `cgroups`.
fn sample(
    service: &Service,
    cgroups: &[PathBuf],
    listeners: &[Listener],
    unix: &UnixListeners,
    scanned: &ScannedService,
    has_failing_probe: bool,
) -> io::Result<Sample> {
    let ids: BTreeSet<u64> = cgroups
        .iter()
        .flat_map(|directory| cgroup_ids(directory))
        .collect();
    let is_own = |it: &&Listener| {
        it.cgroup.is_some_and(|id| ids.contains(&id)) || service.sockets.contains(&it.local)
    };
    let listeners: Vec<&Listener> = listeners.iter().filter(is_own).collect();

    let mut sample = Sample {
        age: service.age(Instant::now()),
        has_failing_probe,
        has_processes: service.phase == Phase::Running
            || cgroups.iter().any(|it| cgroup::populated(it)),
        ..Sample::default()
    };
    for listener in &listeners {
        sample.ports.entry(listener.port).or_default().length += listener.queued as usize;
    }
    scanned.sockets.sample(unix, &mut sample)?;
    if !sample.needs_clients() {
        return Ok(sample);
    }

    for client in queues::clients(&listeners)? {
        let queue = sample
            .ports
            .entry(Port::Tcp(client.local.port()))
            .or_default();
        queue
            .accepted
            .extend(client.accepted.map(|it| (client.id, it)));
        queue
            .waiting
            .extend(client.accepted.is_none().then_some(client.id));
    }
    // Listing closed connections is costly under load.
    if has_failing_probe || scanned.progress.is_waiting(Instant::now()) {
        sample.last_close = queues::last_close(&listeners)?;
    }
    sample.cpu_time = cgroups
        .iter()
        .filter_map(|directory| cpu_time(directory))
        .sum();
    let network = |process: &str| {
        Some(
            std::fs::metadata(format!("/proc/{process}/net/dev"))
                .ok()?
                .ino(),
        )
    };
    let mut networks = BTreeSet::from([None, network("self")]);
    for pid in cgroups
        .iter()
        .flat_map(|it| cgroup::processes(it))
        .take(PROCESSES_MAX)
    {
        let status = files::read_or_empty(format!("/proc/{pid}/status"));
        sample.is_suspended |= status.contains("\nState:\tT")
            || pid == service.main_pid && status.contains("\nState:\tt");
        if networks.insert(network(&pid.to_string())) {
            sample.has_own_network = true;
            if has_failing_probe {
                let table = |name| files::read_or_empty(format!("/proc/{pid}/net/{name}"));
                sample.contained.add_table(&(table("tcp") + &table("tcp6")));
            }
        }
    }
    Ok(sample)
}

/// Returns the file with the last invocation in which the unit ran a server. It outlasts a reload of this daemon.
fn server_record(service: &Service) -> PathBuf {
    Path::new(paths::RUNTIME).join(format!("{}.server", service.unit))
}

fn subdirectories(directory: &Path) -> impl Iterator<Item = PathBuf> {
    hotspare_ipc::strays::units_in(directory).map(move |name| directory.join(name))
}

/// Returns the IDs of a cgroup and of its descendants.
fn cgroup_ids(directory: &Path) -> Vec<u64> {
    let Ok(metadata) = directory.metadata() else {
        return Vec::new();
    };
    let mut ids = vec![metadata.ino()];
    if metadata.nlink() > 2 {
        ids.extend(subdirectories(directory).flat_map(|child| cgroup_ids(&child)));
    }
    ids
}

fn cpu_time(cgroup: &Path) -> Option<u64> {
    files::read_or_empty(cgroup.join("cpu.stat"))
        .lines()
        .find_map(|line| line.strip_prefix("usage_usec "))?
        .parse()
        .ok()
}

struct ScannedService {
    progress: Progress,
    sockets: Ownership,
}

struct ScannedGroup {
    watched: Watched,
    request: watch::Receiver<ScanRequest>,
    services: BTreeMap<String, ScannedService>,
    reported: Result<Scan, String>,
}

impl ScannedGroup {
    /// Returns whether only a new listener could show a stall: no client waits, and systemd watches all processes.
    fn is_quiet(&self, queued: &[Port]) -> bool {
        let request = self.request.borrow();
        let is_watched = |it: &Service| it.main_pid != 0 && !it.remains_active;
        !request.has_changed()
            && !request.has_failing_probe
            && request.services.iter().all(is_watched)
            && self.reported.as_ref().is_ok_and(|it| it.stalls.is_empty())
            && self.services.values().all(|it| it.progress.is_idle(queued))
    }

    fn scan(
        &mut self,
        listeners: &Result<Vec<Listener>, String>,
        unix: &UnixListeners,
    ) -> Result<Scan, String> {
        let ScanRequest {
            services,
            has_failing_probe,
        } = self.request.borrow_and_update().clone();
        // Containers and guests run in scopes beside the oneshot that started them, which is taken to be the last one.
        let launcher = services.iter().find(|service| service.remains_active);
        let mut scan = Scan::default();

        for service in &services {
            let listeners = listeners.as_ref()?;
            let mut cgroups = vec![service.cgroup.clone()];
            if Some(service) == launcher
                && let Some(slice) = service.cgroup.parent()
            {
                cgroups.extend(
                    subdirectories(slice)
                        .filter(|path| path.extension().is_none_or(|it| it != "service")),
                );
            }

            let is_recorded = || {
                std::fs::read_to_string(server_record(service))
                    .is_ok_and(|it| it == service.invocation)
            };
            let scanned = self
                .services
                .entry(service.unit.clone())
                .or_insert_with(|| ScannedService {
                    progress: Progress::new(is_recorded()),
                    sockets: Ownership::default(),
                });
            scanned.sockets.update(service, unix);
            let now = Instant::now();
            let sample = sample(
                service,
                &cgroups,
                listeners,
                unix,
                scanned,
                has_failing_probe,
            )
            .map_err(|it| it.to_string())?;
            if service.remains_active && !sample.ports.is_empty() && !is_recorded() {
                let _ = std::fs::write(server_record(service), &service.invocation); // the start check reports a full /run
            }
            scanned.progress.scan(service, sample, now, &mut scan);
            scan.stalls.extend(
                scanned
                    .sockets
                    .wanted
                    .map(|inode| Stall::new(service, Symptom::UnknownSocket(inode), now)),
            );
        }
        Ok(scan)
    }
}

/// Reports the services of each group that make no progress.
pub async fn observe(groups: Vec<(Watched, watch::Receiver<ScanRequest>)>) -> Outcome {
    let mut groups = Vec::from_iter(groups.into_iter().map(|(watched, request)| ScannedGroup {
        watched,
        request,
        services: BTreeMap::new(),
        reported: Err(String::new()), // no scan has this result
    }));
    let mut previous = Vec::new();
    let mut unix = UnixListeners::default();
    loop {
        super::next_poll(SCAN_INTERVAL).await;
        let mut listeners = Ok(Vec::new());
        if groups
            .iter()
            .any(|it| !it.request.borrow().services.is_empty())
        {
            listeners = unix
                .scan()
                .and_then(|()| queues::listeners())
                .map_err(|error| error.to_string());
        }
        let all = || listeners.iter().flatten();
        let queued = Vec::from_iter(all().filter(|it| it.queued > 0).map(|it| it.port));
        let current = Vec::from_iter(all().map(|it| (it.port, it.local, it.cgroup)));
        let is_unchanged = listeners.is_ok() && current == previous && unix.are_idle();
        previous = current;

        for group in &mut groups {
            if is_unchanged && group.is_quiet(&queued) {
                continue;
            }
            let scan = group.scan(&listeners, &unix);
            // A stall is repeated, so that the main loop wakes up to time it.
            if scan != group.reported || scan.as_ref().is_ok_and(|it| !it.stalls.is_empty()) {
                group.reported = scan.clone();
                group.watched.report(GroupEvent::Scanned(scan)).await?;
            }
        }
    }
}
