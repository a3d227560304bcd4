//! hotspare-heartbeat: the I/O around `hotspare_core::heartbeat`. It reports link state and makes no decisions.
//!
//! The main loop records each heartbeat that arrives. At every interval it updates the state of the peers and sends its
//! own heartbeats over each link and, if one is configured, to the shared disk. Separate tasks serve the control
//! socket.

mod args;
mod control;
mod disk;
mod mailbox;
mod peers;
mod pill;
mod quality;

use args::{Args, Command};
use hotspare_bus::{Publisher, heartbeat1};
use hotspare_config::{Config, Node};
use hotspare_core::Timestamp;
use hotspare_daemon::alarm::AsyncTimer;
use hotspare_daemon::datagrams::{Port, UdpSockets};
use hotspare_daemon::routes::Routes;
use hotspare_daemon::say;
use hotspare_daemon::{clock, identity, journal, notify, resolver, run};
use hotspare_os::prelude::*;
use hotspare_wire::disk::{DiskHeartbeat, PoisonPill};
use hotspare_wire::{Endpoint, Key, Service, decode_beat, encode_beat};
use peers::{LOSS_REPORT, Peers, SETTINGS_REPORT};
use serde_json::json;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::mpsc::SyncSender;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::broadcast;
use tokio::sync::mpsc::Receiver;

/// Number of events buffered for a slow listener. Beyond that, the listener receives a count of missed events.
const BACKLOG: usize = 256;

/// Runs `hotspare-heartbeat`.
pub fn main() -> ExitCode {
    run(|args: Args| {
        if let Some(Command::Listen { json, once }) = args.command {
            return control::listen(json, once);
        }

        let load = if args.check {
            hotspare_config::load
        } else {
            hotspare_daemon::active_config::load
        };
        if let Some(Command::Format { again }) = args.command {
            // The disk is formatted before the edit that adds it is applied.
            let config = hotspare_daemon::active_config::load_current(&args.config)?;
            return disk::format(&config, again);
        }

        let config = load(&args.config)?;
        let me = identity::this_node(&config, args.node.as_deref())?.clone();
        let key = identity::load_key(&config, &me)?;
        if args.check {
            say!(
                "{}: node {} of cluster {}",
                args.config.display(),
                me.name,
                config.cluster
            );
            return Ok(Exit::Done);
        }

        hotspare_daemon::memlock::lock();
        journal::init();
        let endpoint = identity::endpoint(
            &config,
            &key,
            Service::Heartbeat,
            config.heartbeat.interval * 2,
        );
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime
            .context(Exit::OsErr, "cannot start the async runtime")?
            .block_on(serve(&config, &me, endpoint, &key))
    })
}

async fn serve(config: &Config, me: &Node, mut endpoint: Endpoint, key: &Key) -> Result<Exit> {
    let port = Port::Heartbeat.number(config);
    let mut socket = UdpSockets::bind(port, config).context(
        Exit::Unavailable,
        format!("cannot listen on UDP port {port}"),
    )?;

    let mut routes = Routes::new(config, me, Port::Heartbeat);
    let mut disk_link = DiskLink::open(config, me);
    let mut peers = Peers::new(config, me, disk_link.thread.is_some(), clock::now());
    let mut mailbox = mailbox::Mailbox::new(config, key);
    let (events, _) = broadcast::channel::<String>(BACKLOG);
    let mut requests = control::accept();
    let boot = clock::boot_digest().context(Exit::OsErr, "cannot read the boot ID")?;
    let bus = Publisher::default();
    bus.set(peers.bus_objects());
    tokio::spawn(bus.task(vec![heartbeat1::NAME.into()]));

    let mut terminate =
        signal(SignalKind::terminate()).context(Exit::OsErr, "cannot handle signals")?;
    let mut alarm = AsyncTimer::new().context(Exit::OsErr, "cannot create a timer")?;
    let mut next_beat = clock::now();
    let mut is_published = true;
    notify::ready("listening");

    loop {
        let mut buffer = [0; 2048];
        let mut changed = Vec::new();
        tokio::select! {
            biased;
            received = socket.receive(&mut buffer) => {
                let (length, source) = received.context(Exit::OsErr, "the network socket failed")?;
                let now = clock::now();
                if mailbox.owns(&buffer[..length]) {
                    for reply in mailbox.receive(Duration::from_nanos(now.boot), &buffer[..length]) {
                        socket.send(&reply, &[source]);
                    }
                    continue;
                }
                let classify = |node| routes.classify(node, source);
                let received = endpoint.receive_from(Duration::from_nanos(now.boot), &buffer[..length], &classify);
                if let Some(node) = received.outdated {
                    identity::log_outdated(config, node);
                }
                for (node, bytes) in received.send {
                    socket.send(&bytes, &routes.for_reply(node, source));
                }
                if let Some((from, bytes)) = received.message {
                    routes.learn(Duration::from_nanos(now.boot), from, source);
                    match decode_beat(&bytes) {
                        Ok(beat) => changed = peers.on_beat(now, from, &beat),
                        Err(error) => tracing::warn!("cannot decode a heartbeat from {}: {error}", config.node_name(from)),
                    }
                }
            }
            expired = alarm.until(next_beat.boot) => {
                expired.context(Exit::OsErr, "the timer failed")?;
                let now = clock::now();
                next_beat = now.next_turn(peers.interval()); // the other daemons wake up then, too
                changed = peers.tick(now);
                routes.refresh();
                for (node, link, beat) in peers.beats(now) {
                    // With several links, a learned address could make a dead one look alive.
                    let learned = routes.learned(node).filter(|_| me.links.len() == 1 && matches!(beat.link, 0 | LOSS_REPORT | SETTINGS_REPORT));
                    let configured = resolver::cached(&link).into_iter().map(|ip| SocketAddr::new(ip, port));
                    let to: Vec<_> = learned.into_iter().chain(configured).collect();
                    for datagram in endpoint.send(Duration::from_nanos(now.boot), node, encode_beat(&beat)) {
                        socket.send(&datagram, &to);
                    }
                }
                mailbox.tick(Duration::from_nanos(now.boot), &mut socket, |node| peers.may_differ(node));
                disk_link.beat(|| peers.disk_beat(me.id, boot), now);
                notify::ping_watchdog();

                // This covers all peers, so doing it for each change would take quadratic time.
                if !is_published || !changed.is_empty() {
                    notify::status(&peers.summary());
                    bus.set(peers.bus_objects());
                    is_published = true;
                }
            }
            Some(found) = disk_link.read() => {
                let now = clock::now();
                changed = peers.on_disk(now, me.id, &found.beats, found.elapsed);
                if let Some(pill) = disk_link.finish_round(found) {
                    pill::trigger_reset(config, pill);
                }
            }
            Some((once, connection)) = requests.recv() => control::stream_events(connection, once, peers.snapshot(clock::now()), events.subscribe()),
            _ = terminate.recv() => return Ok(Exit::Done),
        }

        for event in changed {
            is_published = false;
            let _ = events.send(json!(event).to_string()); // Fails only if there are no listeners.
        }
    }
}

/// The optional heartbeat disk, as seen from the event loop.
struct DiskLink {
    thread: Option<(SyncSender<DiskHeartbeat>, Receiver<disk::DiskRound>)>,
    late: Duration,
    /// Start of the round in progress.
    since: Option<Timestamp>,
    /// Whether the disk has been logged as slow or failing.
    warned: bool,
}

impl DiskLink {
    fn open(config: &Config, me: &Node) -> Self {
        let disk = config
            .disk
            .as_ref()
            .map(|_| disk::HeartbeatDisk::from_systemd(config, me.id));
        let disk = disk.and_then(|disk| {
            disk.inspect_err(|why| tracing::warn!("disk heartbeats are disabled: {why}"))
                .ok()
        });
        Self {
            thread: disk.map(|it| it.serve(me.clone())),
            late: config.heartbeat.late,
            since: None,
            warned: false,
        }
    }

    /// Passes a heartbeat to the I/O thread if it is idle.
    fn beat(&mut self, beat: impl FnOnce() -> DiskHeartbeat, now: Timestamp) {
        let Some((requests, _)) = &self.thread else {
            return;
        };
        let waits = self.since.map(|since| now.longest_since(since));
        if let Some(waits) = waits.filter(|waits| *waits > self.late / 2 && !self.warned) {
            self.warned = true;
            tracing::warn!(
                "the heartbeat disk is slow: I/O pending for {waits:?}; a heartbeat is late after {:?}",
                self.late
            );
        }
        if self.since.is_none() && requests.try_send(beat()).is_ok() {
            self.since = Some(now);
        }
    }

    async fn read(&mut self) -> Option<disk::DiskRound> {
        match &mut self.thread {
            Some((_, read)) => read.recv().await,
            None => std::future::pending().await,
        }
    }

    /// Records a completed round and returns the poison pill it found, if any.
    fn finish_round(&mut self, found: disk::DiskRound) -> Option<PoisonPill> {
        self.since = None;
        match &found.failed {
            Some(why) if !self.warned => tracing::warn!("I/O error on the heartbeat disk: {why}"),
            None if self.warned && found.elapsed < self.late / 2 => {
                tracing::info!("the heartbeat disk has recovered")
            }
            _ => {}
        }
        self.warned = found.failed.is_some() || found.elapsed >= self.late / 2;
        found.pill
    }
}
