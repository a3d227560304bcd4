//! hotspare-arbiter: the sockets, timers and storage around the voting rules of `hotspare_core::voter`.
//!
//! Registers are written outside the event loop. A promise is durable before it is sent.
//!
//! Each iteration waits for one datagram, status request, signal or timer. It passes a datagram to the cluster that
//! owns it, runs the timers of all clusters, and then sends the replies.

mod args;
mod cluster;
mod digests;
mod disk_test;
mod effects;
mod group;
mod quorum_disk;
mod reports;
mod resources;
mod shutdown;
mod volatile;
pub mod witness;

use args::Args;
use cluster::ClusterVoter;
use hotspare_core::message::Leave;
use hotspare_daemon::alarm::AsyncTimer;
use hotspare_daemon::datagrams::{Port, UdpSockets};
use hotspare_daemon::disk_socket::{self, DiskSocket};
use hotspare_daemon::reload::{RELOAD, Requests, SHUTDOWN, block_requests, keeps_key, reexec};
use hotspare_daemon::{Priority, clock, journal, message_id, notify, record, run, say};
use hotspare_ipc::listener::ControlListener;
use hotspare_os::prelude::*;
use hotspare_os::{files, paths};
use hotspare_voter_store::quorum_disk::format::{format_disk, test_disk};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// The longest sleep of the event loop in nanoseconds, so that the watchdog is notified in time.
const SLEEP_MAX: u64 = 1_000_000_000;
/// How long a primary may delay the exit at the end of a shutdown.
const EXIT_DELAY_MAX: Duration = Duration::from_secs(5);

/// Runs the arbiter.
pub fn main() -> ExitCode {
    run(
        |args: Args| match (&args.format_disk, &args.test_disk, &args.quorum_disk) {
            (Some(device), ..) => format_disk(device, args.cluster.as_deref().unwrap_or_default()),
            (_, Some(device), _) => test_disk(device),
            (.., Some(name)) => quorum_disk::vote(name, &args),
            _ if args.await_dismissal => shutdown::await_dismissal(),
            (None, None, None) => vote(&args),
        },
    )
}

fn vote(args: &Args) -> Result<Exit> {
    block_requests()?;
    let clusters = open(args)?;
    if args.check {
        clusters
            .iter()
            .for_each(|cluster| say!("{}", serde_json::json!(cluster.status(clock::now()))));
        return Ok(Exit::Done);
    }
    hotspare_daemon::memlock::lock();
    journal::init_nonblocking();
    block_on(serve(clusters, args))
}

fn block_on(event_loop: impl Future<Output = Result<Exit>>) -> Result<Exit> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(effects::WRITERS)
        .thread_keep_alive(Duration::MAX)
        .build()
        .context(Exit::OsErr, "cannot start the async runtime")?
        .block_on(event_loop)
}

fn open(args: &Args) -> Result<Vec<ClusterVoter>> {
    let mut files = args.config.clone();
    let mut more: Vec<PathBuf> = files::list(&args.config_dir)
        .filter(|path| path.extension().is_some_and(|kdl| kdl == "kdl"))
        .collect();
    more.sort();
    // A witness may have only files in clusters.d.
    let own = Path::new(hotspare_config::PATH);
    let has_copy = !args.check
        && hotspare_daemon::active_config::last_good_paths(own)
            .iter()
            .any(|copy| copy.exists());
    if !more.is_empty() && files == [own] && !own.exists() && !has_copy {
        files.clear();
    }
    files.extend(more);

    let directory = |given: &Option<PathBuf>, variable: &str, default: &str| {
        given
            .clone()
            .or_else(|| std::env::var_os(variable).map(PathBuf::from))
            .unwrap_or_else(|| default.into())
    };
    let state = directory(&args.state, "STATE_DIRECTORY", paths::ARBITER_STATE);
    let run = directory(&None, "RUNTIME_DIRECTORY", paths::ARBITER_RUNTIME);
    let load = if args.check {
        hotspare_config::load
    } else {
        hotspare_daemon::active_config::load
    };
    let open = |file: &PathBuf| ClusterVoter::open(load(file)?, args.node.as_deref(), &state, &run);
    if args.check || files.len() == 1 {
        return files.iter().map(open).collect();
    }

    // A permanent error in one cluster must not cost the other clusters their vote.
    let mut clusters = Vec::new();
    let mut first = None;
    for file in &files {
        match open(file) {
            Ok(cluster) => clusters.push(cluster),
            Err(failure) if matches!(failure.exit, Exit::Config | Exit::DataErr | Exit::Usage) => {
                let message = format!("{}: not voting in this cluster: {failure}", file.display());
                record(
                    message_id::CONFIG_REFUSED,
                    Priority::Error,
                    message,
                    &[("REASON", failure.to_string())],
                );
                first.get_or_insert(failure);
            }
            Err(failure) => return Err(failure),
        }
    }
    if clusters.is_empty() {
        Err(first.expect("at least one configuration failed to load"))
    } else {
        Ok(clusters)
    }
}

/// Binds each port once, and greets the candidates.
fn start_clusters(clusters: &mut [ClusterVoter]) -> Result<Vec<(u16, UdpSockets)>> {
    let mut sockets = Vec::new();
    for cluster in &*clusters {
        cluster.disk_test.start(&cluster.config);
        let port = Port::Arbiter.number(&cluster.config);
        cluster
            .machine
            .start(Some(cluster.directories[0].clone()))?;
        if sockets.iter().all(|(bound, _)| *bound != port) {
            let socket = UdpSockets::bind(port, &cluster.config);
            sockets.push((
                port,
                socket.context(
                    Exit::Unavailable,
                    format!("cannot listen on UDP port {port}"),
                )?,
            ));
        }
    }

    for cluster in clusters {
        let socket = socket_of(&sockets, cluster);
        for (bytes, to) in cluster.connect_to_candidates(clock::now()) {
            sockets[socket].1.send(&bytes, &to);
        }
    }
    Ok(sockets)
}

async fn serve(mut clusters: Vec<ClusterVoter>, args: &Args) -> Result<Exit> {
    let mut sockets = start_clusters(&mut clusters)?;
    let relay = clusters
        .iter()
        .any(ClusterVoter::has_disks)
        .then(|| DiskSocket::bind(Path::new(paths::ARBITER_DISK_SOCKET)));
    let mut relay = relay.transpose().context(
        Exit::CantCreate,
        "cannot create the socket for the quorum disk",
    )?;
    let mut control = listen_for_status();
    let mut terminate =
        signal(SignalKind::terminate()).context(Exit::OsErr, "cannot handle signals")?;
    let reload = Requests::new(RELOAD)?;
    let shutdown = Requests::new(SHUTDOWN)?;
    let mut is_shutting_down = args.is_standalone;
    let mut exit_by = None;

    let names: Vec<_> = clusters
        .iter()
        .map(|cluster| cluster.config.cluster.as_str())
        .collect();
    let message = format!("voting in {}", names.join(", "));
    record(
        message_id::ARBITER_READY,
        Priority::Info,
        message.clone(),
        &[],
    );
    // This waits for a busy systemd. It also starts the first writer, in case the node runs out of threads later.
    tokio::task::spawn_blocking(move || notify::ready(&message));
    for (group, why) in clusters.iter().flat_map(ClusterVoter::joining) {
        tracing::info!("{group}: {why}");
    }

    let mut alarm = AsyncTimer::new().context(Exit::OsErr, "cannot create a timer")?;
    loop {
        let now = clock::now();
        let due = clusters
            .iter()
            .filter_map(|cluster| cluster.wake_at(now))
            .min();
        // Rounding keeps a burst of datagrams from setting the timer for each.
        let latest = (now.boot + SLEEP_MAX).next_multiple_of(SLEEP_MAX / 8);
        let due = due.unwrap_or(u64::MAX).min(latest);
        let mut buffer = [0; 2048];
        let mut from_disk = None;
        // Neither a status nor the next instance may see a register that is not durable.
        let is_durable = !clusters.iter().any(ClusterVoter::is_writing);
        if is_durable && exit_by.is_some_and(|deadline| may_exit(&clusters, deadline)) {
            return Ok(Exit::Done);
        }

        let mut has_written = false;
        let arrived = tokio::select! {
            biased;
            received = shutdown.next() => {
                received?;
                tracing::info!("shutting down as soon as no primary needs this vote");
                is_shutting_down = true;
                clusters.iter_mut().for_each(|cluster| cluster.leave(Leave::Soon));
                None
            }
            _ = terminate.recv(), if is_durable && exit_by.is_none() => {
                if !is_shutting_down {
                    return Ok(Exit::Done);
                }
                exit_by = Some(clock::now().plus(EXIT_DELAY_MAX));
                clusters.iter_mut().for_each(|cluster| cluster.leave(Leave::Now));
                None
            }
            received = reload.next(), if is_durable => return received.and_then(|()| on_reload(args)),
            received = any_datagram(&sockets, &mut buffer) => Some(received?),
            received = disk_socket::receive(relay.as_ref()) => {
                from_disk = Some(received.context(Exit::OsErr, "the socket for the quorum disk failed")?);
                None
            }
            () = effects::WRITTEN.notified() => {
                has_written = true;
                None
            }
            () = answer_status(control.as_mut(), &clusters), if is_durable => {
                tokio::task::yield_now().await; // polls the sockets before the next query
                None
            }
            rung = alarm.until(due) => rung.map(|()| None).context(Exit::OsErr, "the timer failed")?,
        };

        let now = clock::now();
        let mut outgoing = Vec::new();
        if let Some((length, source)) = arrived {
            let datagram = &buffer[..length];
            if let Some(cluster) = clusters.iter_mut().find(|cluster| cluster.owns(datagram)) {
                outgoing.push((
                    socket_of(&sockets, cluster),
                    cluster.receive(now, datagram, source)?,
                ));
            }
        }
        for cluster in &mut clusters {
            let socket = socket_of(&sockets, cluster);
            if let Some(datagram) = &from_disk {
                outgoing.push((socket, cluster.receive_from_disk(now, datagram)?));
            }
            outgoing.push((socket, cluster.tick(now)?));
            if let Some(relay) = &mut relay {
                cluster
                    .take_disk_datagrams()
                    .iter()
                    .for_each(|(path, datagram)| relay.send(path, datagram));
            }
        }

        for (socket, datagrams) in outgoing {
            for (bytes, to) in datagrams {
                sockets[socket].1.send(&bytes, &to);
            }
        }
        // The watchdog also covers a write that hangs, unless leases are renewed meanwhile.
        if is_durable || has_written || clusters.iter().all(ClusterVoter::can_renew) {
            notify::ping_watchdog();
        }
    }
}

/// Returns whether every primary has dismissed this voter, or has missed the deadline.
fn may_exit(clusters: &[ClusterVoter], deadline: hotspare_core::Timestamp) -> bool {
    let now = clock::now();
    let groups = Vec::from_iter(clusters.iter().filter_map(|it| it.needed_by(now)).flatten());
    if groups.is_empty() {
        return true;
    }
    let is_late = now.any_past(deadline);
    if is_late {
        tracing::warn!(
            "exiting although this vote is needed by {}",
            groups.join(", ")
        );
    }
    is_late
}

/// Handles SIGHUP. If re-executing would not load the configuration, the arbiter exits and systemd restarts it.
fn on_reload(args: &Args) -> Result<Exit> {
    let is_usable = |file: &PathBuf| matches!(keeps_key(file, args.node.as_deref()), Ok(true));
    if args.config.iter().all(is_usable) {
        Err(reexec())
    } else {
        Ok(Exit::Done)
    }
}

fn socket_of(sockets: &[(u16, UdpSockets)], cluster: &ClusterVoter) -> usize {
    let port = Port::Arbiter.number(&cluster.config);
    sockets
        .iter()
        .position(|(bound, _)| *bound == port)
        .expect("bound for each cluster")
}

async fn any_datagram(
    sockets: &[(u16, UdpSockets)],
    buffer: &mut [u8; 2048],
) -> Result<(usize, SocketAddr)> {
    // There is usually one socket. Several are polled in turn.
    let mut buffers: Vec<[u8; 2048]> = vec![[0; 2048]; sockets.len()];
    let mut waiting: Vec<_> = sockets
        .iter()
        .zip(&mut buffers)
        .map(|((_, socket), buffer)| Box::pin(socket.receive(buffer)))
        .collect();
    let (index, received) = std::future::poll_fn(|context| {
        for (index, future) in waiting.iter_mut().enumerate() {
            if let std::task::Poll::Ready(received) = future.as_mut().poll(context) {
                return std::task::Poll::Ready((index, received));
            }
        }
        std::task::Poll::Pending
    })
    .await;
    drop(waiting);

    let (length, source) = received.context(Exit::OsErr, "the network socket failed")?;
    buffer[..length].copy_from_slice(&buffers[index][..length]);
    Ok((length, source))
}

/// Opens the status socket. Voting works without it.
fn listen_for_status() -> Option<ControlListener> {
    let control_listener = ControlListener::open(Path::new(paths::ARBITER), 0o666);
    control_listener
        .inspect_err(|error| tracing::warn!("cannot open the status socket: {error}"))
        .ok()
}

async fn answer_status(control_listener: Option<&mut ControlListener>, clusters: &[ClusterVoter]) {
    let Some(control_listener) = control_listener else {
        return std::future::pending().await;
    };
    let client = control_listener.accept().await;
    let now = clock::now();
    let status: Vec<_> = clusters.iter().map(|cluster| cluster.status(now)).collect();
    let status = format!("{}\n", serde_json::json!(status));
    // A client that does not read must not block voting.
    tokio::spawn(async move { client.answer(status.as_bytes()).await });
}
