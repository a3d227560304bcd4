//! Starts the background tasks, and passes each event to the daemon until a signal ends it.

use super::{Daemon, Outgoing};
use crate::args::Args;
use crate::bus::{self, BusRequest};
use crate::control::{self, Call};
use crate::events::GroupEvent;
use crate::group::GroupDriver;
use crate::{accounts, connections, health, link_quality, links, unit_sources};
use hotspare_core::GroupId;
use hotspare_daemon::alarm::AsyncTimer;
use hotspare_daemon::datagrams::{Port, UdpSockets};
use hotspare_daemon::disk_socket::{self, DiskDatagram};
use hotspare_daemon::reload::keeps_key;
use hotspare_daemon::{Exit, Failure, clock, notify};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::channel;

/// Longest time between two sweeps, in nanoseconds. It also keeps the watchdog fed.
const MAX_SWEEP_INTERVAL_NS: u64 = 1_000_000_000;
/// How long a handover may delay the daemon's shutdown.
const LINGER: Duration = Duration::from_secs(2);

/// How the main loop ends.
#[derive(Clone, Copy)]
pub enum Shutdown {
    Exit,
    /// Re-execute in the same process, which does not depend on how busy systemd is.
    Reexec,
}

/// Handles SIGHUP. An invalid configuration is ignored.
fn on_reload(args: &Args) -> Option<Shutdown> {
    match keeps_key(&args.config, args.node.as_deref()) {
        Ok(fits) => Some(if fits {
            Shutdown::Reexec
        } else {
            Shutdown::Exit
        }),
        Err(failure) => {
            tracing::error!(
                "reload failed, keeping the active configuration: {}",
                failure.message
            );
            None
        }
    }
}

pub async fn serve(
    mut node: Daemon,
    args: &Args,
    requests: tokio::sync::mpsc::Receiver<BusRequest>,
) -> Result<Shutdown, Failure> {
    let port = Port::Lease.number(&node.config);
    let socket = UdpSockets::bind(port, &node.config);
    let mut socket =
        socket.map_err(Exit::Unavailable.context(format!("cannot listen on UDP port {port}")))?;
    let mut disks = node.open_disk_socket()?;
    let mut calls =
        control::listen().map_err(Exit::CantCreate.context("cannot create the control socket"))?;
    let mut terminate =
        signal(SignalKind::terminate()).map_err(Exit::OsErr.context("cannot handle signals"))?;
    let mut reload =
        signal(SignalKind::hangup()).map_err(Exit::OsErr.context("cannot handle signals"))?;
    let mut alarm = AsyncTimer::new().map_err(Exit::OsErr.context("cannot create a timer"))?;
    let (changes, mut observed) = channel(64);
    for item in node
        .watched()
        .into_iter()
        .filter(|item| !item.interfaces.is_empty())
    {
        tokio::spawn(links::follow(item, changes.clone()));
    }
    let mut tracker =
        connections::ConnectionTracker::start(&node.config, &node.me.name, changes.clone());
    let services = node.groups.iter().filter(|(_, run)| !run.config.is_lock());
    let services: Vec<(GroupId, String)> = services
        .map(|(id, run)| (*id, run.config.name.clone()))
        .collect();
    let digest = format!("{:016x}", node.config.digest);
    tokio::spawn(unit_sources::follow(
        services.clone(),
        args.config.clone(),
        digest,
        node.config.settings,
        changes.clone(),
    ));
    tokio::spawn(health::follow(services, changes.clone()));
    link_quality::watch(&node.config, &node.me.name, changes.clone());
    accounts::watch(&node.config, &node.me.name, changes.clone());
    let scanned = node
        .groups
        .iter()
        .map(|(id, run)| (*id, run.supervisor.subscribe()))
        .collect();
    crate::services::scanner::start(scanned, changes.clone());
    tokio::spawn(bus::run(node.watched(), changes, requests));
    notify::ready("starting");
    let mut leaving: Option<(u64, Shutdown)> = None;
    loop {
        let now = clock::now();
        if let Some((since, shutdown)) = leaving {
            let busy = node
                .groups
                .values()
                .any(|run| run.delays_exit(&node.config));
            if !busy || Duration::from_nanos(now.boot - since) > LINGER {
                return Ok(shutdown); // the next instance resumes the leases
            }
        }
        let due = node
            .groups
            .values()
            .map(GroupDriver::wake_at)
            .min()
            .unwrap_or(u64::MAX);
        let checks = node
            .groups
            .values()
            .filter_map(|run| run.outages.monitor.wake_at())
            .min();
        let due = checks.map_or(due, |at| due.min(at.max(node.next_sweep)));
        let due = if node.sweep_pending {
            due.min(node.next_sweep)
        } else {
            due
        };
        let due = due
            .min(node.fence_deadline())
            .min(node.next_sweep + MAX_SWEEP_INTERVAL_NS);
        let mut buffer = [0; 2048];
        let event = tokio::select! {
            received = socket.receive(&mut buffer) => {
                let (length, source) = received.map_err(Exit::OsErr.context("the network socket failed"))?;
                Event::Datagram(length, source)
            }
            received = disk_socket::receive(disks.as_ref()) => {
                Event::Disk(received.map_err(Exit::OsErr.context("the socket for the quorum disk failed"))?)
            }
            rung = alarm.until(due) => rung.map(|()| Event::Timer).map_err(Exit::OsErr.context("the timer failed"))?,
            Some(call) = calls.recv() => Event::Call(call),
            Some((group, observed)) = observed.recv() => Event::Systemd(group, observed),
            _ = terminate.recv() => Event::Shutdown(Shutdown::Exit),
            _ = reload.recv() => match on_reload(args) {
                Some(shutdown) => Event::Shutdown(shutdown),
                None => Event::Timer,
            },
        };
        let mut out = Outgoing::default();
        node.sweep_pending |= !matches!(event, Event::Datagram(..) | Event::Disk(_)); // for a datagram, its content decides
        match event {
            Event::Datagram(length, source) => {
                node.datagram(&buffer[..length], source, &mut out);
                node.drain(&socket, &mut buffer, &mut out)
                    .map_err(Exit::OsErr.context("the network socket failed"))?;
            }
            Event::Disk(datagram) => node.on_disk_datagram(datagram, &mut out),
            Event::Timer => {}
            Event::Call(call) => node.call(call, &mut out),
            Event::Systemd(group, observed) => node.on_observation(group, observed, &mut out),
            Event::Shutdown(shutdown) => {
                let (since, first) = leaving.unwrap_or((now.boot, shutdown));
                // Termination takes precedence over a reload.
                leaving = Some((
                    since,
                    if matches!(first, Shutdown::Exit) {
                        first
                    } else {
                        shutdown
                    },
                ));
                for run in node.groups.values().filter(|run| run.is_handing_over()) {
                    let (group, most) = (&run.config.name, LINGER.as_secs());
                    tracing::info!(
                        "{group}: delaying shutdown for up to {most} s to finish the handover"
                    );
                }
            }
        }
        node.tick(&mut out);
        tracker.set_groups(
            node.groups
                .iter()
                .filter(|(_, run)| run.is_stable_primary())
                .map(|(id, _)| *id)
                .collect(),
        );
        node.send_to_disks(&mut out, disks.as_mut());
        node.send(out, &mut socket);
        notify::ping_watchdog();
    }
}

/// What wakes the main loop.
enum Event {
    Datagram(usize, SocketAddr),
    Disk(DiskDatagram),
    Timer,
    Call(Call),
    Systemd(GroupId, GroupEvent),
    Shutdown(Shutdown),
}
