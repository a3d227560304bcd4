//! hotspare-leased: sockets, timers and callers around `hotspare_core::lease`, one per group.
//!
//! ```text
//!  datagram  caller  timer  standby target         one loop, nothing awaited between input and commands
//!      \        \      |      /
//!       '--------> GroupDriver::handle ---> datagrams out, page, path units, answers, journal
//! ```
//!
//! Each iteration waits for datagrams, or for one control request, timer, signal or observation of a background task,
//! and passes each to the group that it concerns. It then runs the timers that are due and sends all output in one
//! batch. The background tasks watch systemd and the node, so that the loop never waits for D-Bus.

mod accounts;
mod args;
mod bus;
mod connections;
mod control;
mod events;
mod evidence;
mod failures;
mod fence_config;
mod fencing;
mod flush;
mod footprint;
mod group;
mod health;
mod history;
mod link_quality;
mod links;
mod messages;
mod near_miss;
mod network;
mod pause;
mod placement;
mod quorum_disk;
mod replicas;
mod requests;
mod restarts;
mod round_trips;
mod standby;
mod start_path;
mod status;
mod stop_commands;
mod strays;
mod timers;
mod unit_sources;
mod voter_budgets;

use args::Args;
use bus::BusRequest;
use control::Call;
use events::{GroupEvent, WatchedGroup};
pub use group::has_stored_promise;
use group::{GroupAction, GroupDriver};
use hotspare_config::{Config, Node};
use hotspare_core::lease::Input;
use hotspare_core::message::PeerMessage;
use hotspare_core::{GroupId, NodeId, Timestamp};
use hotspare_daemon::alarm::AsyncTimer;
use hotspare_daemon::datagrams::{Port, UdpSockets};
use hotspare_daemon::disk_socket::{self, DiskDatagram};
use hotspare_daemon::reload::{keeps_key, reexec};
use hotspare_daemon::routes::Routes;
use hotspare_daemon::{Exit, Failure, atomic_file, clock, identity, journal, notify, run, say};
use hotspare_wire::{Endpoint, Frame, FrameBody, Service, StartMessage};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::{Sender, channel};

/// Longest time between two sweeps, in nanoseconds. It also keeps the watchdog fed.
const MAX_SWEEP_INTERVAL_NS: u64 = 1_000_000_000;
/// Each group beyond this count adds a delay between sweeps over all groups, so that a datagram does not cost hundreds
/// of checks.
const UNTHROTTLED_GROUPS: usize = 16;
const SWEEP_DELAY_PER_GROUP: Duration = Duration::from_millis(1);
/// How long a handover may delay the daemon's shutdown.
const LINGER: Duration = Duration::from_secs(2);

/// Runs the daemon.
#[must_use]
pub fn main() -> ExitCode {
    run(|args: Args| {
        let load = if args.check { hotspare_config::load } else { hotspare_daemon::active_config::load };
        let config = load(&args.config)?;
        let me = identity::this_node(&config, args.node.as_deref())?.clone();
        let key = identity::load_key(&config, &me)?;
        if args.check {
            say!("{}: node {} of cluster {}", args.config.display(), me.name, config.cluster);
            return Ok(Exit::Done);
        }
        journal::init();
        let endpoint = |service| identity::endpoint(&config, &key, service, config.shortest_step());
        let (voters, peers) = (endpoint(Service::Vote), endpoint(Service::Lease));
        let boot = clock::boot_digest().map_err(Exit::OsErr.context("cannot read the boot id"))?;
        let running = group::RunningGroup::find_all(&config);
        let groups = config
            .groups_of(&me.name)
            .map(|group| Ok((group.id, GroupDriver::open(&config, &me, group, boot, &running)?)));
        let mut groups = groups.collect::<Result<BTreeMap<_, _>, Failure>>()?;
        let machine = hotspare_daemon::machine::MachineCheck::open(&pause::state_directory(), &me);
        groups.values_mut().for_each(|run| run.eligibility.machine = machine.clone());
        machine.start()?;
        // The gate reads this to identify the active configuration.
        let digest = std::path::Path::new(hotspare_local::page::DIRECTORY).join("digest");
        if let Err(error) = atomic_file::write(&digest, format!("{:016x}", config.digest).as_bytes(), 0o644) {
            tracing::warn!("cannot write {}: {error}; units may be older than the configuration", digest.display());
        }
        let (to_voters, to_peers) = (Routes::new(&config, &me, Port::Arbiter), Routes::new(&config, &me, Port::Lease));
        let (bus, requests) = channel(64 + 4 * config.groups.len()); // every group publishes at startup
        let _ = hotspare_local::strays::prepare(); // errors are logged on first use
        fencing::FenceActions::forget(config.nodes.iter().map(|node| node.name.clone()));
        let (published, fencing) = (BTreeMap::new(), fencing::FenceActions::default());
        let placement = placement::Placement::new(&config, &me.name);
        let node = Daemon {
            config,
            me,
            voters,
            peers,
            to_voters,
            to_peers,
            groups,
            bus,
            published,
            fencing,
            placement,
            history: history::History::open(),
            round_trips: round_trips::RoundTrips::default(),
            next_sweep: 0,
            sweep_pending: false,
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        match runtime.map_err(Exit::OsErr.context("cannot start"))?.block_on(serve(node, &args, requests))? {
            Shutdown::Exit => Ok(Exit::Done),
            Shutdown::Reexec => Err(reexec()),
        }
    })
}

/// How the main loop ends.
#[derive(Clone, Copy)]
enum Shutdown {
    Exit,
    /// Re-execute in the same process, which does not depend on how busy systemd is.
    Reexec,
}

/// Handles SIGHUP. An invalid configuration is ignored.
fn on_reload(args: &Args) -> Option<Shutdown> {
    match keeps_key(&args.config, args.node.as_deref()) {
        Ok(fits) => Some(if fits { Shutdown::Reexec } else { Shutdown::Exit }),
        Err(failure) => {
            tracing::error!("reload failed, keeping the active configuration: {}", failure.message);
            None
        }
    }
}

/// The state of the daemon.
struct Daemon {
    config: Config,
    me: Node,
    /// Sessions with the arbiters. `peers` uses the same key for the other lease clients.
    voters: Endpoint,
    peers: Endpoint,
    to_voters: Routes,
    to_peers: Routes,
    groups: BTreeMap<GroupId, GroupDriver>,
    bus: Sender<BusRequest>,
    published: BTreeMap<GroupId, hotspare_bus::lease1::Lease1>,
    fencing: fencing::FenceActions,
    placement: placement::Placement,
    history: history::History,
    round_trips: round_trips::RoundTrips,
    /// Earliest time of the next sweep over all groups.
    next_sweep: u64,
    /// Something may have changed since the last sweep.
    sweep_pending: bool,
}

async fn serve(
    mut node: Daemon,
    args: &Args,
    requests: tokio::sync::mpsc::Receiver<BusRequest>,
) -> Result<Shutdown, Failure> {
    let port = Port::Lease.number(&node.config);
    let socket = UdpSockets::bind(port, &node.config);
    let mut socket = socket.map_err(Exit::Unavailable.context(format!("cannot listen on UDP port {port}")))?;
    let mut disks = node.open_disk_socket()?;
    let mut calls = control::listen().map_err(Exit::CantCreate.context("cannot create the control socket"))?;
    let mut terminate = signal(SignalKind::terminate()).map_err(Exit::OsErr.context("cannot handle signals"))?;
    let mut reload = signal(SignalKind::hangup()).map_err(Exit::OsErr.context("cannot handle signals"))?;
    let mut alarm = AsyncTimer::new().map_err(Exit::OsErr.context("cannot create a timer"))?;
    let (changes, mut observed) = channel(64);
    for item in node.watched().into_iter().filter(|item| !item.interfaces.is_empty()) {
        tokio::spawn(links::follow(item, changes.clone()));
    }
    let mut tracker = connections::ConnectionTracker::start(&node.config, &node.me.name, changes.clone());
    let services = node.groups.iter().filter(|(_, run)| !run.config.is_lock());
    let services: Vec<(GroupId, String)> = services.map(|(id, run)| (*id, run.config.name.clone())).collect();
    let digest = format!("{:016x}", node.config.digest);
    tokio::spawn(unit_sources::follow(services.clone(), args.config.clone(), digest, changes.clone()));
    tokio::spawn(health::follow(services, changes.clone()));
    link_quality::watch(&node.config, &node.me.name, changes.clone());
    accounts::watch(&node.config, &node.me.name, changes.clone());
    tokio::spawn(bus::run(node.watched(), changes, requests));
    notify::ready("starting");
    let mut leaving: Option<(u64, Shutdown)> = None;
    loop {
        let now = clock::now();
        if let Some((since, shutdown)) = leaving {
            let busy = node.groups.values().any(|run| run.delays_exit(&node.config));
            if !busy || Duration::from_nanos(now.boot - since) > LINGER {
                return Ok(shutdown); // the next instance resumes the leases
            }
        }
        let due = node.groups.values().map(GroupDriver::wake_at).min().unwrap_or(u64::MAX);
        let checks = node.groups.values().filter_map(|run| run.outages.monitor.wake_at()).min();
        let due = checks.map_or(due, |at| due.min(at.max(node.next_sweep)));
        let due = if node.sweep_pending { due.min(node.next_sweep) } else { due };
        let due = due.min(node.fence_deadline()).min(node.next_sweep + MAX_SWEEP_INTERVAL_NS);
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
                node.drain(&socket, &mut buffer, &mut out).map_err(Exit::OsErr.context("the network socket failed"))?;
            }
            Event::Disk(datagram) => node.on_disk_datagram(datagram, &mut out),
            Event::Timer => {}
            Event::Call(call) => node.call(call, &mut out),
            Event::Systemd(group, observed) => {
                let input = match observed {
                    GroupEvent::Prerequisites(units) => {
                        node.groups.get_mut(&group).map(|run| run.set_prerequisites(units))
                    }
                    GroupEvent::Failed(what) => node.groups.get_mut(&group).and_then(|run| run.give_up(what)),
                    GroupEvent::NoCarrier(interfaces) => {
                        node.groups.get_mut(&group).map(|run| run.set_no_carrier(interfaces))
                    }
                    GroupEvent::Health(health) => node.groups.get_mut(&group).map(|run| run.set_health(health)),
                    GroupEvent::Start(found) => node.groups.get_mut(&group).map(|run| run.set_start_evidence(found)),
                    GroupEvent::Accounts(accounts) => node.groups.get_mut(&group).map(|run| {
                        run.eligibility.accounts = accounts;
                        Input::Tick
                    }),
                    GroupEvent::IncompleteStops(state) => node.groups.get_mut(&group).map(|run| {
                        run.eligibility.incomplete_stops = state;
                        Input::Tick
                    }),
                    GroupEvent::OutdatedUnits(are_outdated) => node.groups.get_mut(&group).map(|run| {
                        run.eligibility.has_outdated_units = are_outdated;
                        Input::Tick
                    }),
                    GroupEvent::BadLinks(reasons) => node.groups.get_mut(&group).map(|run| {
                        run.eligibility.bad_links = reasons;
                        Input::Tick
                    }),
                    GroupEvent::UnitState { unit, active } => {
                        node.groups.get_mut(&group).into_iter().for_each(|run| run.outages.note_unit(&unit, active));
                        None
                    }
                    GroupEvent::Strays(found) => {
                        node.groups.get_mut(&group).into_iter().for_each(|run| run.note_strays(found.clone()));
                        None
                    }
                    GroupEvent::Connections(observed) => {
                        let frame = |stretch| Frame { group, body: FrameBody::Connections(stretch) };
                        out.candidates.extend(observed.into_iter().map(frame));
                        None
                    }
                };
                input.into_iter().for_each(|input| node.input(group, input, &mut out));
            }
            Event::Shutdown(shutdown) => {
                let (since, first) = leaving.unwrap_or((now.boot, shutdown));
                // Termination takes precedence over a reload.
                leaving = Some((since, if matches!(first, Shutdown::Exit) { first } else { shutdown }));
                for run in node.groups.values().filter(|run| run.is_handing_over()) {
                    let (group, most) = (&run.config.name, LINGER.as_secs());
                    tracing::info!("{group}: delaying shutdown for up to {most} s to finish the handover");
                }
            }
        }
        node.tick(&mut out);
        tracker.set_groups(node.groups.iter().filter(|(_, run)| run.is_stable_primary()).map(|(id, _)| *id).collect());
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

/// The output of one loop iteration, batched so that frames for one node share a datagram.
#[derive(Default)]
struct Outgoing {
    voters: BTreeMap<NodeId, Vec<Frame>>,
    peers: BTreeMap<NodeId, Vec<Frame>>,
    raw: Vec<(Vec<u8>, Vec<SocketAddr>)>,
    /// Frames for peers that need their own datagram, because an older release drops the whole datagram.
    unbatched: Vec<(NodeId, Frame)>,
    /// Frames for every voter, one datagram each.
    reports: Vec<Frame>,
    /// Frames for the group's other candidates, one datagram each.
    candidates: Vec<Frame>,
}

impl Daemon {
    fn watched(&self) -> Vec<WatchedGroup> {
        let watched = |(id, run): (&GroupId, &GroupDriver)| {
            let (name, standby) = (run.config.name.clone(), run.units_of_standby());
            WatchedGroup {
                group: *id,
                name,
                target: run.config.unit_name("cluster-primary", "target"),
                followed_target: (run.config.follows.as_ref())
                    .and_then(|name| Some(self.config.group(name)?.unit_name("cluster-primary", "target"))),
                standby,
                units: run.units_that_may_fail(),
                standby_units: run.config.standby_units.clone(),
                fence_units: fencing::pair_units(&self.config, &self.me),
                engines: (run.config.volumes.iter())
                    .map(|volume| format!("hotspare-replicate@{}.service", volume.name))
                    .collect(),
                interfaces: run.interfaces(&self.me.name),
            }
        };
        self.groups.iter().map(watched).collect()
    }

    fn input(&mut self, group: GroupId, input: Input, out: &mut Outgoing) {
        let Some(run) = self.groups.get_mut(&group) else { return };
        let mut commands = run.handle(&self.config, &self.me, clock::now(), input);
        if let Some(claimed) = run.claimed() {
            commands.extend(run.handle(&self.config, &self.me, clock::now(), claimed));
        }
        for command in commands {
            match command {
                GroupAction::ToVoter { to, message } => {
                    out.voters.entry(to).or_default().push(Frame { group, body: FrameBody::ToVoter(message) });
                }
                GroupAction::ToPeer { to, message: message @ PeerMessage::Pin { .. } } => {
                    let mut releases = self.peers.releases(Duration::from_nanos(clock::now().boot));
                    if releases.any(|(node, release)| node == to && release.is_some()) {
                        out.unbatched.push((to, Frame { group, body: FrameBody::Peer(message) }));
                    }
                }
                GroupAction::ToPeer { to, message } => {
                    out.peers.entry(to).or_default().push(Frame { group, body: FrameBody::Peer(message) });
                }
                GroupAction::Fence(target) => self.request_fence(target.node),
                GroupAction::CheckFailedUnits => {
                    if self.bus.try_send(BusRequest::CheckFailedUnits(group)).is_err() {
                        tracing::warn!("cannot check for failed services: the D-Bus queue is full");
                    }
                }
            }
        }
    }

    fn tick(&mut self, out: &mut Outgoing) {
        let now = clock::now().boot;
        let due: Vec<GroupId> = self.groups.iter().filter(|(_, run)| run.wake_at() <= now).map(|(id, _)| *id).collect();
        self.sweep_pending |= !due.is_empty();
        for group in due {
            self.input(group, Input::Tick, out);
        }
        let stamp = clock::now();
        self.expire_fence_requests(stamp, out);
        if self.sweep_pending && stamp.boot >= self.next_sweep {
            self.sweep_pending = false;
            self.sweep_groups(stamp, out);
            let many = u32::try_from(self.groups.len()).expect("few").saturating_sub(UNTHROTTLED_GROUPS as u32);
            self.next_sweep = clock::now().plus(SWEEP_DELAY_PER_GROUP * many).boot;
        }
    }

    /// Runs the periodic checks of every group.
    fn sweep_groups(&mut self, stamp: Timestamp, out: &mut Outgoing) {
        self.groups.values_mut().for_each(|run| run.notice_gate(stamp));
        self.check_reachability(stamp, out);
        self.request_stray_cleanup(stamp);
        self.poll_starts(stamp, out);
        self.update_placement(stamp, out);
        for (group, run) in &mut self.groups {
            if let Some(report) = run.candidate_report(&self.config, &self.me, stamp) {
                let frame = Frame { group: *group, body: FrameBody::Candidate(Box::new(report)) };
                out.reports.push(frame.clone());
                out.candidates.push(frame);
            }
            let report = run.report(&self.config, &self.me, stamp, &self.history).map(Box::new);
            out.reports.extend(report.map(|report| Frame { group: *group, body: FrameBody::Report(report) }));
        }
        let overdue = self.groups.iter_mut();
        let overdue =
            overdue.filter_map(|(id, run)| Some((*id, run.overdue(stamp).or_else(|| run.fail_over_for_addresses())?)));
        for (group, input) in overdue.collect::<Vec<_>>() {
            self.input(group, input, out);
        }
        self.publish();
    }

    /// Handles a peer's query or report about the start of a role.
    fn on_start_message(&mut self, group: GroupId, from: NodeId, word: &StartMessage, out: &mut Outgoing) {
        let Some(run) = self.groups.get_mut(&group) else { return };
        match word {
            StartMessage::Progress(start) => run.on_start_report(&self.config, from, start, clock::now()),
            StartMessage::Query => {
                let reported = run
                    .start_here(clock::now())
                    .map(|start| Frame { group, body: FrameBody::Start(StartMessage::Progress(start)) });
                out.unbatched.extend(reported.map(|frame| (from, frame)));
            }
        }
    }

    fn check_reachability(&mut self, now: Timestamp, out: &mut Outgoing) {
        for (group, run) in &mut self.groups {
            run.check_reachability(&self.me, now);
            for message in run.outages.monitor.take_messages() {
                let is_candidate = run.config.candidates.iter().any(|name| NodeId::from_name(name) == message.to);
                let (endpoint, routes) =
                    if is_candidate { (&mut self.peers, &self.to_peers) } else { (&mut self.voters, &self.to_voters) };
                out.raw.extend(message.encrypt(Duration::from_nanos(now.boot), *group, endpoint, routes));
            }
        }
    }

    fn poll_starts(&mut self, now: Timestamp, out: &mut Outgoing) {
        for (group, run) in &mut self.groups {
            let ask = run.poll_starts(&self.config, &self.me, now).into_iter();
            out.unbatched
                .extend(ask.map(|node| (node, Frame { group: *group, body: FrameBody::Start(StartMessage::Query) })));
        }
    }

    fn request_stray_cleanup(&mut self, now: Timestamp) {
        let groups = self.groups.values_mut().filter_map(|run| run.has_strays(now).then(|| run.config.name.clone()));
        let groups: Vec<String> = groups.collect();
        if !groups.is_empty()
            && let Err(error) = hotspare_local::strays::name(&groups)
        {
            tracing::error!("{error}; cannot stop units that run without the primary role");
        }
    }
}
