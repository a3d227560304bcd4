//! Starts the observers, and passes each event to the daemon until a signal ends it.

use super::reconfigure::Reload;
use super::{Daemon, Outgoing};
use crate::args::Args;
use crate::background;
use crate::control::{self, Call, Client};
use crate::events::GroupEvent;
use crate::group::GroupDriver;
use crate::observers::{self, Outcome, Watched, WatchedGroup, bus, connections, stalls};
use hotspare_core::GroupId;
use hotspare_core::lease::Input;
use hotspare_daemon::alarm::AsyncTimer;
use hotspare_daemon::datagrams::{Port, UdpSockets};
use hotspare_daemon::disk_socket::{self, DiskDatagram};
use hotspare_daemon::reload::{RELOAD, Requests};
use hotspare_daemon::{clock, notify};
use hotspare_ipc::ControlReply;
use hotspare_os::prelude::*;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::{Receiver, channel};
use tokio::task::JoinSet;

/// How long a handover may delay the daemon's shutdown.
const LINGER: Duration = Duration::from_secs(2);
/// How long a starting group may delay a reload. The rest of [`LINGER`] remains for a renewal.
const START_LINGER: Duration = Duration::from_secs(1);

/// How the main loop ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shutdown {
    Exit,
    /// Re-execute in the same process, which does not depend on how busy systemd is.
    Reexec,
}

pub async fn serve(mut node: Daemon, args: &Args) -> Result<Shutdown> {
    let port = Port::Lease.number(&node.config);
    let mut socket = UdpSockets::bind(port, &node.config).context(
        Exit::Unavailable,
        format!("cannot listen on UDP port {port}"),
    )?;
    let mut disks = node.open_disk_socket()?;
    let mut calls =
        control::listen().context(Exit::CantCreate, "cannot create the control socket")?;
    let mut terminate =
        signal(SignalKind::terminate()).context(Exit::OsErr, "cannot handle signals")?;
    let reload = Requests::new(RELOAD)?;
    let mut alarm = AsyncTimer::new().context(Exit::OsErr, "cannot create a timer")?;

    let background =
        background::runtime("observers").context(Exit::OsErr, "cannot start a thread")?;
    background.spawn(async { notify::ready("starting") }); // waits for a busy systemd
    observers::start_clock(&background).context(Exit::OsErr, "cannot create a timer")?;
    background.spawn(node.bus.task(vec![hotspare_bus::lease1::NAME.into()]));
    let mut observers = node.start_observers(&background);

    let read_config = |client: Option<Client>| {
        let (file, name) = (args.config.clone(), args.node.clone());
        async move { (Reload::read(&file, name.as_deref()), client) }
    };
    let mut reloads = JoinSet::new();
    let mut leaving: Option<(u64, Shutdown)> = None;
    loop {
        let now = clock::now();
        if let Some((since, shutdown)) = &mut leaving {
            if node.successions(*shutdown).next().is_some() {
                *since = now.boot;
            } else if node.may_leave(*shutdown, Duration::from_nanos(now.boot - *since)) {
                return Ok(*shutdown); // the next instance resumes the leases
            }
        }

        let due = node.wake_at();
        let mut buffer = [0; 2048];
        let event = tokio::select! {
            received = socket.receive(&mut buffer) => {
                let (length, source) = received.context(Exit::OsErr, "the network socket failed")?;
                Event::Datagram(length, source)
            }
            received = disk_socket::receive(disks.as_ref()) => {
                Event::Disk(received.context(Exit::OsErr, "the socket for the quorum disk failed")?)
            }
            rung = alarm.until(due) => rung.map(|()| Event::Timer).context(Exit::OsErr, "the timer failed")?,
            Some(call) = calls.recv(), if reloads.is_empty() => Event::Call(call),
            Some((group, observed)) = observers.events.recv() => Event::Observed(group, observed),
            _ = terminate.recv() => Event::Shutdown(Shutdown::Exit),
            received = reload.next() => {
                received?;
                reloads.spawn_on(read_config(None), &background);
                Event::Timer
            }
            Some(Ok((reload, client))) = reloads.join_next() => {
                let event = node.on_reload(reload, client)?;
                if matches!(event, Event::Reconfigured) {
                    observers = node.start_observers(&background);
                }
                event
            }
        };

        let mut out = Outgoing::default();
        node.sweeps.is_pending |= matches!(event, Event::Call(_));
        let may_have_backlog = matches!(event, Event::Call(_)) || !observers.events.is_empty();
        match event {
            Event::Datagram(length, source) => node.datagram(&buffer[..length], source, &mut out),
            Event::Disk(datagram) => node.on_disk_datagram(datagram, &mut out),
            Event::Timer => {}
            Event::Reconfigured => node.update_all(&mut out, |_| [Input::Tick]),
            Event::Call(call) => {
                node.call(call, &mut out);
                if let Some(client) = node.reload_request.take() {
                    reloads.spawn_on(read_config(Some(client)), &background);
                }
            }
            Event::Observed(group, observed) => {
                if !observed.is_periodic() {
                    node.sweeps.note_change(clock::now());
                }
                let input = node
                    .groups
                    .get_mut(&group)
                    .and_then(|run| run.observe(observed, &mut out.candidates));
                node.inputs(group, input, &mut out);
            }
            Event::Shutdown(shutdown) => {
                let (_, planned) = leaving.get_or_insert((now.boot, shutdown));
                // Termination takes precedence over a reload.
                if matches!(shutdown, Shutdown::Exit) {
                    *planned = shutdown;
                }
                node.log_delays(*planned);
            }
        }

        // A retry would invalidate the replies that have already arrived.
        node.drain(&socket, &mut buffer, &mut out)
            .context(Exit::OsErr, "the network socket failed")?;
        node.order_fencing();
        node.tick(&mut out);
        node.send_to_disks(&mut out, disks.as_mut());
        node.send(out, &mut socket);
        notify::ping_watchdog();
        if may_have_backlog {
            tokio::task::yield_now().await; // the runtime notices datagrams only when it has control
        }
    }
}

impl Daemon {
    /// Observes the groups as they are configured now.
    fn start_observers(&mut self, runtime: &Handle) -> Observers {
        let _context = runtime.enter();
        let (events, observed) = channel(64);
        let watch = |run: &GroupDriver| {
            WatchedGroup::new(&self.config, &self.me, &run.config, events.clone()).into()
        };
        let watched: Vec<Watched> = self.groups.values().map(watch).collect();
        let services = self.groups.values().map(|run| run.supervisor.subscribe());

        let (failure_checks, requests) = channel(64 + watched.len());
        self.failure_checks = failure_checks;

        let mut tasks = observers::start(&self.config, watched.clone());
        tasks.spawn(connections::observe(
            watched.clone(),
            self.primary.subscribe(),
        ));
        tasks.spawn(stalls::observe(
            watched.iter().cloned().zip(services).collect(),
        ));
        tasks.spawn(bus::run(watched, requests));
        Observers {
            events: observed,
            _tasks: tasks,
        }
    }

    /// Follows a configuration that has been read, and tells the `client` that has asked for it.
    fn on_reload(&mut self, reload: Result<Reload>, client: Option<Client>) -> Result<Event> {
        let text = String::new();
        let (event, reply) = match reload {
            Ok(Reload::Config(loaded)) if self.can_adopt(&loaded) => {
                self.adopt(*loaded)?;
                tracing::info!("loaded configuration {:016x}", self.config.digest);
                (Event::Reconfigured, ControlReply::Done { text })
            }
            Ok(Reload::Config(_)) => (
                Event::Shutdown(Shutdown::Reexec),
                ControlReply::Done { text },
            ),
            Ok(Reload::Shutdown(how)) => (Event::Shutdown(how), ControlReply::Done { text }),
            Err(failure) => {
                tracing::error!("reload failed, keeping the active configuration: {failure}");
                (Event::Timer, control::refused(failure.to_string()))
            }
        };
        client.inspect(|it| it.send(reply));
        Ok(event)
    }

    /// Returns the boot-clock time at which the next timer or sweep is due.
    fn wake_at(&self) -> u64 {
        self.groups
            .values()
            .map(GroupDriver::wake_at)
            .fold(self.sweeps.wake_at(), u64::min)
            .min(self.fencing.deadline())
    }

    /// Returns the groups for which a reload waits, however long their primary takes to stop. After a reload, that
    /// node would have forgotten its successor, and the successor would no longer be ready.
    fn successions(&self, shutdown: Shutdown) -> impl Iterator<Item = &GroupDriver> {
        self.groups.values().filter(move |run| {
            shutdown == Shutdown::Reexec
                && (run.lease.is_successor() || run.lease.yielding().is_some())
        })
    }

    fn may_leave(&self, shutdown: Shutdown, waited: Duration) -> bool {
        // A gate fails if its connection closes before the lease has reached it.
        let awaits_start = shutdown == Shutdown::Reexec && waited < START_LINGER;
        let is_busy =
            |run: &GroupDriver| run.delays_exit(&self.config) || awaits_start && run.is_starting();
        waited > LINGER || !self.groups.values().any(is_busy)
    }

    fn log_delays(&self, shutdown: Shutdown) {
        for run in self.successions(shutdown) {
            tracing::info!(
                "{}: delaying the reload until the group has moved",
                run.config.name
            );
        }
        let lingers = |run: &&GroupDriver| shutdown == Shutdown::Exit && run.is_handing_over();
        for run in self.groups.values().filter(lingers) {
            tracing::info!(
                "{}: delaying shutdown for up to {} s to finish the handover",
                run.config.name,
                LINGER.as_secs()
            );
        }
    }
}

/// The observers of one configuration. Dropping this ends them.
struct Observers {
    events: Receiver<(GroupId, GroupEvent)>,
    _tasks: JoinSet<Outcome>,
}

/// What wakes the main loop.
enum Event {
    Datagram(usize, SocketAddr),
    Disk(DiskDatagram),
    Timer,
    Reconfigured,
    Call(Call),
    Observed(GroupId, GroupEvent),
    Shutdown(Shutdown),
}
