//! `hotspare-replicate serve`: the device server, which exposes the volume on the primary. It owns the clients'
//! connections, so that the engine (network, metadata, peers) can crash, hang or be upgraded without I/O errors. It is
//! deliberately simple: no network, no disk, and no format other than the 28-byte NBD header.
//!
//! ```text
//!  /dev/hotspare/NAME as an NBD device, or NAME.nbd --- socket, lent with its request log --- the engine
//!  /dev/hotspare/NAME as a ublk device ---------------- queue --- Relay --- NAME.engine ----- the engine
//! ```
//! When the lease term ends, all I/O fails (R10). The server learns this from the engine or from the lease page.

pub mod cleanup;
mod client;
mod driver;
pub mod flush;
mod ioctl;
mod kernel;
mod lender;
mod netlink;
pub mod queue;
mod relay;
mod request;
mod session;
pub mod teardown;
pub mod topology;
mod ublk;

use crate::control::{self, EngineReply, EngineRequest, connect, receive};
use crate::net::nbd::{self, Export, Mode};
use crate::net::sockets::EventSender;
use crate::threads;
use flush::Stage;
use hotspare_config::{Frontend, Volume};
use hotspare_daemon::say;
use hotspare_daemon::{block, clock, journal, notify};
use hotspare_ipc::page::{LeaseState, LeaseWatch};
use hotspare_ipc::{Client, ControlReply, ControlRequest};
use hotspare_os::prelude::*;
use hotspare_os::{paths, systemctl};
use hotspare_volume::SectorSizes;
use kernel::Transport;
use relay::{Relay, RelayCommand};
use std::fs;
use std::net::Shutdown;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

/// How long the engine may be unresponsive, and then how long it may take to come back. systemd restarts it after 100
/// ms, and its watchdog kills it if it hangs.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long I/O waits for an engine that systemd is restarting on request.
const RESTART_TIMEOUT: Duration = Duration::from_secs(120);
/// The engine's silence is measured in this many waits, so that a freeze of the machine counts as only one.
const ENGINE_WAITS: u32 = 5;
/// How long the relay may take to fail all pending requests.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long an orderly NBD disconnect may take before the socket is shut down.
const DISCONNECT_TIMEOUT: Duration = Duration::from_millis(100);
/// Delay between attempts to connect to the engine.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Delay before reconnecting to a lease client that is restarting, or too old to request flushes.
const LEASED_RETRY_DELAY: Duration = Duration::from_secs(1);

/// State shared by the threads of the device server.
struct DeviceServer {
    volume: String,
    /// Size in bytes, as reported by the engine.
    size: AtomicU64,
    /// Whether the backing supports discard.
    trims: AtomicBool,
    sectors: OnceLock<SectorSizes>,
    /// Sends commands to the relay.
    sender: EventSender<RelayCommand>,
    /// Number of clients, including those in the handshake.
    clients: Arc<AtomicUsize>,
    /// Set once requests pass through the relay, which lasts until the end of the lease term.
    relays: AtomicBool,
    /// Set once all requests must fail.
    revoked: AtomicBool,
    /// Set once a stop was requested.
    stopping: AtomicBool,
    /// The control connection to the engine.
    control: Mutex<Option<UnixStream>>,
    /// Name of the kernel block device, if there is one.
    device: OnceLock<String>,
    /// The outcome of the final flush, once it has run.
    flushed: OnceLock<std::io::Result<()>>,
}

/// A state change reported by the engine.
enum EngineUpdate {
    /// The engine serves I/O in this epoch.
    Serving(u64),
    /// The size of the volume, in bytes.
    Size(u64),
}

/// Serves the volume until the process is stopped or the lease term ends.
pub fn serve(spec: &Volume, group: &str) -> Result<Exit> {
    let volume = spec.name.as_str();
    let signals = threads::block_stop_signals()?;
    journal::init();
    crate::memlock::lock();

    let lease = LeaseWatch::open(group).context(Exit::TempFail, format!("volume {volume}"))?;
    let _lock = lock_server(volume)?;
    remove_stale_devices(volume, spec.id)?;
    if let Some(message) = cleanup::remove_leftovers(spec) {
        return Err(Failure::new(Exit::TempFail, message));
    }

    let (lost_sender, lost) = channel();
    let clients = Arc::new(AtomicUsize::new(0));
    let (relay, sender) = Relay::new(lost_sender, clients.clone())
        .context(Exit::OsErr, "cannot create the event loop")?;
    let server = Arc::new(DeviceServer {
        volume: volume.to_owned(),
        size: AtomicU64::new(0),
        trims: AtomicBool::new(false),
        sectors: OnceLock::new(),
        sender,
        clients,
        relays: AtomicBool::new(false),
        revoked: AtomicBool::new(false),
        stopping: AtomicBool::new(false),
        control: Mutex::new(None),
        device: OnceLock::new(),
        flushed: OnceLock::new(),
    });

    server.spawn("relay", move |server| server.relay(relay))?;
    server.spawn("engine", move |server| server.reconnect_engine(&lost))?;
    server.spawn("signals", move |server| {
        let _ = signals.wait();
        server.stop();
    })?;
    server.spawn("lease", move |server| server.watch_lease(lease))?;
    if spec.frontend != Frontend::Socket {
        let group = group.to_owned();
        server.spawn("flush", move |server| server.serve_flush_requests(&group))?;
    }

    let mut open = None;
    let ended = server.serve(spec, &mut open);
    if let Some(device) = &mut open {
        server.disconnect_if_idle(device);
    }
    server.revoke();
    if let Some(device) = &mut open {
        server.close(device);
    }

    if let Some(Err(error)) = server.flushed.get() {
        fail!(
            IoErr,
            "cannot flush volume {volume}: {error}; writes that were not synced are lost"
        );
    }
    ended
}

/// Removes the devices of a server that was killed, for example by the gate when the lease expired. The kernel's NBD
/// client would otherwise wait forever for its pending requests, and so would any unmount.
pub fn remove(volume: &str, id: u64) -> Result<Exit> {
    journal::init();
    match lock_server(volume) {
        Ok(_lock) => remove_stale_devices(volume, id).map(|()| Exit::Done),
        Err(failure) if failure.exit == Exit::TempFail => Ok(Exit::Done), // a new server is already running
        Err(failure) => Err(failure),
    }
}

/// Takes the per-volume server lock. While it is held, any existing device of the volume is stale.
fn lock_server(volume: &str) -> Result<fs::File> {
    let path = control::lock_path(volume);

    // Anyone who can open the file can lock it.
    let open = |()| {
        fs::File::options()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(&path)
    };
    let lock = fs::create_dir_all(paths::REPLICAS_DIR)
        .and_then(open)
        .cannot(Exit::CantCreate, "lock", &path)?;

    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(fs::TryLockError::WouldBlock) => Err(failure!(
            TempFail,
            "volume {volume} is already served by another process",
            help = "See: systemctl status hotspare-volume@{volume}"
        )),
        Err(fs::TryLockError::Error(error)) => Err(error).cannot(Exit::OsErr, "lock", path),
    }
}

/// Removes the devices of earlier lease terms, so that nothing can write through them (R3). A process that still has
/// one open gets permanent I/O errors, and the kernel does not reuse its number.
fn remove_stale_devices(volume: &str, id: u64) -> Result {
    for name in kernel::find_stale(volume, id) {
        let users = block::users(&kernel::dev(&name));
        kernel::remove(&name).context(
            Exit::OsErr,
            format!("cannot remove the stale device /dev/{name}"),
        )?;
        if users.is_empty() {
            tracing::info!("{volume}: removed the stale device /dev/{name}");
        } else {
            tracing::warn!(
                "{volume}: the stale device /dev/{name} is disconnected but still in use: {}",
                users.join(", ")
            );
        }
    }
    Ok(())
}

fn is_set(flag: &AtomicBool) -> bool {
    flag.load(Ordering::Acquire)
}

impl DeviceServer {
    fn spawn(
        self: &Arc<Self>,
        name: &str,
        work: impl FnOnce(Arc<Self>) + Send + 'static,
    ) -> Result {
        let server = self.clone();
        threads::start(name, move || work(server))
    }

    /// Begins a planned stop: flushes the device, and then lets the engine demote.
    fn stop(&self) {
        if !is_set(&self.revoked)
            && let Some(name) = self.device.get()
        {
            self.flushed
                .get_or_init(|| flush::flush(&self.volume, name, Stage::Final));
        }
        self.stopping.store(true, Ordering::Release);
        self.shutdown_control(Shutdown::Write);
    }

    /// Promotes the engine, and again after each engine restart, until the lease term ends.
    fn serve(self: &Arc<Self>, spec: &Volume, open: &mut Option<kernel::Device>) -> Result<Exit> {
        let mut gone_since: Option<Instant> = None;
        let mut ready = false;
        loop {
            // This is decided first, because a slow systemd may answer only when the restart is complete.
            let is_last_attempt = gone_since.is_some_and(|since| !self.may_wait(since.elapsed()));
            let retried_at = gone_since.map(|_| Instant::now());
            let answered = self.run_promotion(&mut gone_since, |update| {
                match update {
                    EngineUpdate::Serving(epoch) => {
                        if !ready {
                            *open = self.open(spec)?;
                            ready = true;
                        }
                        notify::ready(&format!("serving, epoch {epoch}"));
                    }
                    EngineUpdate::Size(bytes) if ready => self.resize(open.as_ref(), bytes),
                    EngineUpdate::Size(_) => {}
                }
                Ok(())
            });
            if is_set(&self.stopping) {
                return Ok(Exit::Done);
            }
            let Err(failure) = answered else { continue };
            let over = is_set(&self.revoked) || failure.exit != Exit::Unavailable;
            let hangs = retried_at.is_some_and(|at| at.elapsed() >= ENGINE_TIMEOUT);
            if over || !ready || (gone_since.is_some() && (is_last_attempt || hangs)) {
                return Err(failure);
            }
            let is_late = gone_since.get_or_insert_with(Instant::now).elapsed() > ENGINE_TIMEOUT;
            std::thread::sleep(RETRY_DELAY * if is_late { 25 } else { 1 });
        }
    }

    /// Returns whether an engine that has been `away` this long can still be expected. One that has failed or was
    /// stopped is not, so that the group fails over.
    fn may_wait(&self, away: Duration) -> bool {
        let is_restarting = || {
            let unit = format!("hotspare-replicate@{}.service", self.volume);
            systemctl::show("Job,Result", &[unit]).is_ok_and(|shown| {
                systemctl::value(&shown, "Result") == "success"
                    && !matches!(systemctl::value(&shown, "Job"), "" | "0")
            })
        };
        away <= ENGINE_TIMEOUT || (away <= RESTART_TIMEOUT && is_restarting())
    }

    /// Runs one control connection and passes the engine's updates to `then`, until the engine exits or demotes.
    fn run_promotion(
        &self,
        gone_since: &mut Option<Instant>,
        mut then: impl FnMut(EngineUpdate) -> Result,
    ) -> Result {
        let mut client = connect(&self.volume, &EngineRequest::Serve)?;
        if gone_since.is_some() {
            set_engine_timeout(&client)?;
        }
        let socket = client
            .socket()
            .try_clone()
            .context(Exit::OsErr, "cannot configure the control socket")?;
        *threads::lock(&self.control) = Some(socket);
        if is_set(&self.stopping) {
            self.shutdown_control(Shutdown::Write);
        }

        loop {
            for _ in 1..ENGINE_WAITS {
                if client.await_data() {
                    break;
                }
            }
            match receive(&self.volume, &mut client)? {
                EngineReply::Serving { epoch } => {
                    *gone_since = None;
                    then(EngineUpdate::Serving(epoch))?;
                }
                EngineReply::Refused { reason } => {
                    fail!(TempFail, "volume {}: {reason}", self.volume);
                }
                EngineReply::Status(status) => {
                    set_engine_timeout(&client)?; // the engine sends its status about once a second
                    then(EngineUpdate::Size(status.bytes))?;
                }
                EngineReply::Verified { .. }
                | EngineReply::Resized { .. }
                | EngineReply::Sending { .. }
                | EngineReply::Stalled
                | EngineReply::Discarded => {}
            }
        }
    }

    /// Grows the kernel device and the size announced to new clients.
    fn resize(&self, device: Option<&kernel::Device>, bytes: u64) {
        if bytes <= self.size.swap(bytes, Ordering::AcqRel) {
            return;
        }
        match device.map(|device| device.resize(&self.volume, bytes)) {
            Some(Err(error)) => {
                tracing::error!(
                    "{}: cannot grow the block device before the next switchover: {error}",
                    self.volume
                )
            }
            _ => tracing::info!("{}: resized to {bytes} bytes", self.volume),
        }
    }

    /// Creates the block device and the NBD socket.
    fn open(self: &Arc<Self>, spec: &Volume) -> Result<Option<kernel::Device>> {
        let volume = &self.volume;
        let mut device = None;
        let unreachable = || Exit::Unavailable.context("cannot connect to the replication daemon");
        let (_, export, _) = connect_engine(volume, Mode::Requests).map_err(unreachable())?;
        self.size.store(export.size, Ordering::Release);
        self.trims.store(export.trims, Ordering::Release);
        self.sectors.get_or_init(|| export.sectors);

        if spec.frontend == Frontend::Socket {
            self.attach_engine().map_err(unreachable())?;
            say!("{}", control::nbd_path(volume).display()); // a closed stdout is not an error
        } else {
            let module = if spec.frontend == Frontend::Ublk {
                "ublk_drv"
            } else {
                "nbd"
            };
            let help = format!(
                "cannot create a block device (run `modprobe {module}`, or set `frontend \"socket\"`)"
            );
            let (made, transport) =
                kernel::Device::create(spec, export).context(Exit::OsErr, help)?;

            self.clients.fetch_add(1, Ordering::AcqRel);
            match transport {
                Transport::Socket(socket) => self.send(RelayCommand::Socket {
                    socket,
                    device: true,
                }),
                Transport::Queue(client) => {
                    self.start_relaying();
                    self.send(RelayCommand::Client {
                        client,
                        device: true,
                    });
                }
            }
            self.attach_engine().map_err(unreachable())?;

            self.device.get_or_init(|| made.name.clone());
            let made = device.insert(made);
            made.activate(volume)
                .context(Exit::OsErr, format!("cannot activate /dev/{}", made.name))?;
            say!("{}", made.path.display());
        }

        let path = control::nbd_path(volume);
        let listener = control::bind(&path, 0o600).cannot(Exit::CantCreate, "create", &path)?;
        self.spawn("clients", move |server| {
            for client in crate::net::sockets::accepted(listener.incoming()) {
                if let Err(error) = server.clone().accept(client) {
                    tracing::warn!("rejected an NBD client: {error}");
                }
            }
        })?;
        Ok(device)
    }

    fn accept(self: Arc<Self>, client: UnixStream) -> std::io::Result<()> {
        let open = self.clients.fetch_add(1, Ordering::AcqRel);
        let server = self.clone();
        let greeted = if open >= nbd::CONNECTIONS_MAX {
            Err(nbd::protocol_error(format!(
                "too many connections ({open})"
            )))
        } else {
            threads::spawn("greet", move || server.negotiate(client)).map(drop)
        };
        if greeted.is_err() {
            self.clients.fetch_sub(1, Ordering::AcqRel);
        }
        greeted
    }

    fn negotiate(&self, client: UnixStream) {
        let _ = client.set_read_timeout(Some(nbd::TIMEOUT));
        let sectors = self.sectors.get().copied().unwrap_or_default();
        let export = Export {
            size: self.size.load(Ordering::Acquire),
            trims: is_set(&self.trims),
            sectors,
        };
        match nbd::server_handshake(&mut &client, export, !is_set(&self.revoked), Mode::Requests) {
            Ok(Some(_)) => {
                return self.send(RelayCommand::Socket {
                    socket: client,
                    device: false,
                });
            }
            Ok(None) => {}
            Err(error) => tracing::info!("NBD handshake failed: {error}"),
        }
        self.clients.fetch_sub(1, Ordering::AcqRel);
    }

    /// Connects the clients to the engine, by lending them if possible.
    fn attach_engine(&self) -> std::io::Result<()> {
        let wanted = if is_set(&self.relays) {
            Mode::Requests
        } else {
            Mode::Lending
        };
        match connect_engine(&self.volume, wanted)? {
            (channel, _, Mode::Lending) => self.send(RelayCommand::Lend(channel)),
            (stream, _, Mode::Requests) => {
                self.start_relaying();
                self.send(RelayCommand::Engine(stream));
            }
        }
        Ok(())
    }

    fn start_relaying(&self) {
        if !self.relays.swap(true, Ordering::AcqRel) {
            crate::memlock::reserve(2); // the kernel's buffers and our retained copies
        }
    }

    /// Sends a command to the relay, unless it has already exited.
    fn send(&self, command: RelayCommand) {
        let _ = self.sender.send(command);
    }

    fn relay(&self, mut relay: Relay) {
        let why = match relay.run() {
            Ok(()) => "the block device was disconnected externally".to_owned(),
            Err(error) => format!("protocol error from the replication daemon: {error}"),
        };
        let failed = relay.fail_all();
        if !is_set(&self.stopping) && !is_set(&self.revoked) {
            tracing::error!(
                "{}: {why}; giving up the primary role and failing {failed} pending requests",
                self.volume
            );
            self.revoked.store(true, Ordering::Release);
            self.shutdown_control(Shutdown::Both);
        }
    }

    /// Reconnects the relay whenever it loses the engine. Runs in its own thread because the handshake blocks while the
    /// engine hangs.
    fn reconnect_engine(&self, lost: &Receiver<()>) {
        while lost.recv().is_ok() {
            while !is_set(&self.revoked) {
                std::thread::sleep(RETRY_DELAY); // avoid a tight reconnect loop
                if self.attach_engine().is_ok() {
                    break;
                }
            }
        }
    }

    /// Flushes the device whenever the lease client prepares a switchover.
    fn serve_flush_requests(&self, group: &str) {
        loop {
            let mut client = Client::leased();
            let mut flushed = None;
            while let Ok(client) = &mut client
                && let Ok(ControlReply::Flush) = client.call(&ControlRequest::AwaitFlush {
                    group: group.to_owned(),
                    flushed,
                })
            {
                let result = self.device.get().map_or(Ok(()), |name| {
                    flush::flush(&self.volume, name, Stage::Online)
                });
                if let Err(error) = &result {
                    tracing::error!(
                        "cannot flush volume {}: {error}; aborting the switchover",
                        self.volume
                    );
                    notify::status("serving; the last switchover was aborted");
                }
                flushed = Some(result.is_ok());
            }
            std::thread::sleep(LEASED_RETRY_DELAY);
        }
    }

    /// Watches the lease page and revokes I/O just before the gate kills this process, independently of the engine.
    fn watch_lease(&self, mut lease: LeaseWatch) {
        loop {
            let now = clock::now();
            let ahead = now.plus(lease.timetable().step() / 16);
            if lease.check(ahead) == LeaseState::Expired {
                break;
            }
            clock::sleep_until(
                now.boot + hotspare_core::time::nanos(lease.until_step(ahead, false)),
            );
        }
        self.on_lease_expired();
    }

    /// Fails all I/O, also during a planned stop. That may be waiting for a hung engine, which would keep the lent
    /// sockets open after this process is killed.
    fn on_lease_expired(&self) {
        self.revoke();
        self.shutdown_control(Shutdown::Both);
    }

    fn revoke(&self) {
        self.revoked.store(true, Ordering::Release);
        let (count, counted) = channel();
        self.send(RelayCommand::Revoke(count));
        let failed = counted.recv_timeout(REVOKE_TIMEOUT).unwrap_or(0); // an exited relay has nothing pending
        if failed > 0 {
            tracing::warn!(
                "{}: stopped serving I/O, failing {failed} pending requests",
                self.volume
            );
        }
    }

    fn shutdown_control(&self, how: Shutdown) {
        if let Some(socket) = &*threads::lock(&self.control) {
            let _ = socket.shutdown(how);
        }
    }

    /// Disconnects an idle NBD device during a planned stop. The kernel logs errors if its socket is shut down first.
    ///
    /// The disconnect waits for any request that is blocked on the socket, which only a shutdown releases (R10).
    fn disconnect_if_idle(self: &Arc<Self>, device: &mut kernel::Device) {
        if !is_set(&self.stopping) || is_set(&self.revoked) || !device.is_idle_nbd() {
            return;
        }
        let timer = self.spawn("disconnect", move |server| {
            std::thread::sleep(DISCONNECT_TIMEOUT);
            server.revoke();
        });
        if timer.is_ok()
            && let Err(error) = device.remove()
        {
            tracing::error!("{}: cannot remove {}: {error}", self.volume, device.name);
        }
    }

    fn close(&self, device: &mut kernel::Device) {
        let (users, removed) = device.remove_and_list_users();
        if !users.is_empty() {
            tracing::error!(
                "{}: {} is still in use: {}",
                self.volume,
                device.name,
                users.join(", ")
            );
        }
        if let Err(error) = removed {
            tracing::error!("{}: cannot remove {}: {error}", self.volume, device.name);
        }
    }
}

/// Treats an unresponsive engine as gone. An engine that is killed while one of its threads waits for a hung disk keeps
/// its sockets open.
fn set_engine_timeout(client: &Client) -> Result {
    client
        .socket()
        .set_read_timeout(Some(ENGINE_TIMEOUT / ENGINE_WAITS))
        .context(Exit::OsErr, "cannot configure the control socket")
}

/// Connects to the engine's NBD socket and completes the handshake.
fn connect_engine(volume: &str, wanted: Mode) -> std::io::Result<(UnixStream, Export, Mode)> {
    let stream = UnixStream::connect(control::engine_path(volume))?;
    let (export, mode) = nbd::client_handshake(&mut &stream, wanted)?;
    Ok((stream, export, mode))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    #[test]
    fn lease_expiry_revokes_io_while_a_planned_stop_waits_for_the_engine() {
        let clients = Arc::new(AtomicUsize::new(0));
        let (_, sender) = Relay::new(channel().0, clients.clone()).unwrap();
        let (mut control, _engine) = UnixStream::pair().unwrap();
        control.set_nonblocking(true).unwrap();
        let server = DeviceServer {
            volume: "data".to_owned(),
            size: AtomicU64::new(0),
            trims: AtomicBool::new(false),
            sectors: OnceLock::new(),
            sender,
            clients,
            relays: AtomicBool::new(false),
            revoked: AtomicBool::new(false),
            stopping: AtomicBool::new(true),
            control: Mutex::new(Some(control.try_clone().unwrap())),
            device: OnceLock::new(),
            flushed: OnceLock::new(),
        };
        server.on_lease_expired();
        assert!(is_set(&server.revoked));
        assert_eq!(
            control.read(&mut [0]).unwrap(),
            0,
            "the wait for the engine has ended"
        );
    }
}
