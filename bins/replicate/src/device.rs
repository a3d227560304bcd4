//! `hotspare-replicate serve`: the device server, which exposes the volume on the primary. It retains every request
//! until it is answered, so that the engine (network, metadata, peers) can crash, hang or be upgraded without I/O
//! errors. It is deliberately simple: no network, no disk, and no format other than the 28-byte NBD header.
//!
//! ```text
//!  file system --- /dev/hotspare/NAME --- kernel --- ublk's queue, or NBD's socket --.
//!  QEMU, libnbd --- NAME.nbd --------------------- socket ---+-- Relay -- NAME.engine -- the engine
//! ```
//! When the lease term ends, all I/O fails (R10). The server learns this from the engine or from the lease page.

mod client;
mod kernel;
mod netlink;
pub mod queue;
mod relay;
mod request;
mod session;
pub mod settle;
mod ublk;

use crate::commands::{connect, receive};
use crate::control::{self, EngineReply, EngineRequest};
use crate::net::nbd::{self, Export};
use crate::net::sockets::Post;
use client::Stream;
use hotspare_config::{Frontend, Volume};
use hotspare_daemon::{Exit, Failure, block, clock, journal, notify, say};
use hotspare_local::page::{LeaseState, LeaseWatch};
use hotspare_volume::Sectors;
use kernel::Way;
use nix::sys::signal::{SigSet, Signal};
use relay::{Order, Relay};
use request::Client;
use std::io::BufReader;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

/// How long the engine may be unresponsive, and then how long it may take to come back. systemd restarts it after 100
/// ms, and its watchdog kills it if it hangs.
const ENGINE_PATIENCE: Duration = Duration::from_secs(10);
/// How long the relay may take to fail all pending requests.
const SEAL_PATIENCE: Duration = Duration::from_secs(1);
/// Delay between attempts to connect to the engine.
const AGAIN: Duration = Duration::from_millis(20);

/// State shared by the threads of the device server.
struct Holder {
    volume: String,
    /// The numeric id of the volume.
    id: u64,
    /// Size in bytes, as reported by the engine.
    size: AtomicU64,
    /// Whether the backing supports discard.
    trims: AtomicBool,
    sectors: OnceLock<Sectors>,
    /// Sends commands to the relay.
    post: Post<Order>,
    /// Number of clients, including those in the handshake.
    clients: Arc<AtomicUsize>,
    /// Set once all requests must fail.
    sealed: AtomicBool,
    /// Set once a stop was requested.
    stopping: AtomicBool,
    /// The control connection to the engine.
    control: Mutex<Option<UnixStream>>,
    /// Name of the kernel block device, if there is one.
    device: Mutex<Option<String>>,
    /// Set once the remaining users of the file system have been logged.
    settled: AtomicBool,
}

/// A state change reported by the engine.
enum Said {
    /// The engine serves I/O in this epoch.
    Serving(u64),
    /// The size of the volume, in bytes.
    Size(u64),
}

/// Serves the volume until the process is stopped or the lease term ends.
///
/// # Errors
/// Fails if the volume cannot be served, or can no longer be served.
pub fn hold(described: &Volume, group: &str) -> Result<Exit, Failure> {
    let (volume, id, frontend) = (described.name.as_str(), described.id, described.frontend);
    let mut set = SigSet::empty();
    [Signal::SIGTERM, Signal::SIGINT].into_iter().for_each(|signal| set.add(signal));
    set.thread_block().map_err(Exit::OsErr.why("cannot handle signals"))?;
    journal::init();
    crate::memlock::steady(2); // the kernel's buffers and our retained copies
    let tenancy = LeaseWatch::open(group);
    let tenancy = tenancy.map_err(|why| Failure::new(Exit::TempFail, format!("volume {volume}: {why}")))?;
    let _lock = alone(volume)?;
    nothing_is_left(volume, id)?;
    if let Some(mount) = &described.mount
        && let Some(source) = kernel::mounted_still(&mount.place)
    {
        let place = &mount.place;
        let message = format!(
            "volume {volume}: the stale device {source} is still mounted on {place}\nUnmount it: umount {place}"
        );
        return Err(Failure::new(Exit::TempFail, message));
    }
    let (told, lost) = channel();
    let clients = Arc::new(AtomicUsize::new(0));
    let (relay, post) = Relay::new(told, clients.clone()).map_err(Exit::OsErr.why("cannot create the event loop"))?;
    let holder = Arc::new(Holder {
        volume: volume.to_owned(),
        id,
        size: AtomicU64::new(0),
        trims: AtomicBool::new(false),
        sectors: OnceLock::new(),
        post,
        clients,
        sealed: AtomicBool::new(false),
        stopping: AtomicBool::new(false),
        control: Mutex::new(None),
        device: Mutex::new(None),
        settled: AtomicBool::new(false),
    });
    let (stopped, followed) = (holder.clone(), holder.clone());
    let (relayed, finder) = (holder.clone(), holder.clone());
    spawn("relay", move || relayed.relay(relay))?;
    spawn("engine", move || finder.find_engines(&lost))?;
    spawn("signals", move || {
        let _ = set.wait();
        if !stopped.is(&stopped.sealed)
            && let Some(name) = &*stopped.device.lock().unwrap_or_else(PoisonError::into_inner)
        {
            stopped.settled.store(settle::settle(&stopped.volume, name), Ordering::Release);
        }
        stopped.stopping.store(true, Ordering::Release);
        stopped.hang_up(std::net::Shutdown::Write);
    })?;
    spawn("lease", move || followed.follow(tenancy))?;
    let mut open = None;
    let ended = holder.serve(frontend, &mut open);
    holder.seal();
    if let Some(device) = &mut open {
        holder.close(device);
    }
    ended
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), Failure> {
    let spawned = std::thread::Builder::new().name(name.into()).spawn(work);
    spawned.map(drop).map_err(Exit::OsErr.why("cannot start threads"))
}

/// Removes the devices of a server that was killed, for example by the gate when the lease expired. The kernel's NBD
/// client would otherwise wait forever for its pending requests, and so would any unmount.
///
/// # Errors
/// Fails if the kernel rejects the request.
pub fn end(volume: &str, id: u64) -> Result<Exit, Failure> {
    journal::init();
    match alone(volume) {
        Ok(_lock) => nothing_is_left(volume, id).map(|()| Exit::Done),
        Err(failure) if failure.exit == Exit::TempFail => Ok(Exit::Done), // a new server is already running
        Err(failure) => Err(failure),
    }
}

/// Takes the per-volume server lock. While it is held, any existing device of the volume is stale.
fn alone(volume: &str) -> Result<std::fs::File, Failure> {
    let path = control::holder_path(volume);
    let failed = || format!("cannot lock {}", path.display());
    // Anyone who can open the file can lock it, and an earlier release made it world-readable.
    let open = |()| std::fs::File::options().append(true).create(true).mode(0o600).open(&path);
    let lock = std::fs::create_dir_all(control::FOLDER).and_then(open).map_err(Exit::CantCreate.why(failed()))?;
    hotspare_daemon::modes::close_to_others(&lock);
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(std::fs::TryLockError::WouldBlock) => {
            let message = format!(
                "volume {volume} is already served by another process\nSee: systemctl status \
                 hotspare-volume@{volume}"
            );
            Err(Failure::new(Exit::TempFail, message))
        }
        Err(std::fs::TryLockError::Error(error)) => Err(Exit::OsErr.why(failed())(error)),
    }
}

/// Removes the devices of earlier lease terms, so that nothing can write through them (R3). A process that still has
/// one open gets permanent I/O errors, and the kernel does not reuse its number.
fn nothing_is_left(volume: &str, id: u64) -> Result<(), Failure> {
    for name in kernel::left(volume, id) {
        let users = block::users(&kernel::dev(&name));
        kernel::end(&name).map_err(Exit::OsErr.why(format!("cannot remove the stale device /dev/{name}")))?;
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

impl Holder {
    fn is(&self, flag: &AtomicBool) -> bool {
        flag.load(Ordering::Acquire)
    }

    /// Promotes the engine, and again after each engine restart, until the lease term ends.
    fn serve(self: &Arc<Self>, frontend: Frontend, open: &mut Option<kernel::Device>) -> Result<Exit, Failure> {
        let mut gone_since: Option<Instant> = None;
        let mut ready = false;
        loop {
            let answered = self.promoted(&mut gone_since, |said| {
                match said {
                    Said::Serving(epoch) => {
                        if !ready {
                            *open = self.open(frontend)?;
                            ready = true;
                        }
                        notify::ready(&format!("serving, epoch {epoch}"));
                    }
                    Said::Size(bytes) if ready => self.resize(open.as_ref(), bytes),
                    Said::Size(_) => {}
                }
                Ok(())
            });
            if self.is(&self.stopping) {
                return Ok(Exit::Done);
            }
            let Err(failure) = answered else { continue };
            let over = self.is(&self.sealed) || failure.exit != Exit::Unavailable;
            let away = gone_since.get_or_insert_with(Instant::now).elapsed();
            if over || !ready || away > ENGINE_PATIENCE {
                return Err(failure);
            }
            std::thread::sleep(AGAIN);
        }
    }

    /// Runs one control connection and passes the engine's updates to `then`, until the engine exits or demotes.
    fn promoted(
        &self,
        gone_since: &mut Option<Instant>,
        mut then: impl FnMut(Said) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut reader = connect(&self.volume, &EngineRequest::Serve)?;
        if gone_since.is_some() {
            be_patient(&reader)?;
        }
        let socket = reader.get_ref().try_clone().map_err(Exit::OsErr.why("cannot configure the control socket"))?;
        *self.control.lock().unwrap_or_else(PoisonError::into_inner) = Some(socket);
        if self.is(&self.stopping) {
            self.hang_up(std::net::Shutdown::Write);
        }
        loop {
            match receive(&mut reader)? {
                EngineReply::Serving { epoch } => {
                    *gone_since = None;
                    then(Said::Serving(epoch))?;
                }
                EngineReply::Refused { reason } => {
                    let message = format!("volume {}: {reason}", self.volume);
                    return Err(Failure::new(Exit::TempFail, message));
                }
                EngineReply::Status(status) => {
                    be_patient(&reader)?; // the engine sends its status about once a second
                    then(Said::Size(status.bytes))?;
                }
                EngineReply::Verified { .. } | EngineReply::Resized { .. } | EngineReply::Stalled => {}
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
                tracing::error!("{}: cannot grow the block device before the next switchover: {error}", self.volume)
            }
            _ => tracing::info!("{}: resized to {bytes} bytes", self.volume),
        }
    }

    /// Creates the block device and the NBD socket.
    fn open(self: &Arc<Self>, frontend: Frontend) -> Result<Option<kernel::Device>, Failure> {
        let volume = &self.volume;
        let mut device = None;
        let (engine, export) =
            engine(volume).map_err(Exit::Unavailable.why("cannot connect to the replication daemon"))?;
        self.size.store(export.size, Ordering::Release);
        self.trims.store(export.trims, Ordering::Release);
        self.sectors.get_or_init(|| export.sectors);
        self.tell(Order::Engine(engine));
        if frontend == Frontend::Socket {
            say!("{}", control::nbd_path(volume).display()); // a closed stdout is not an error
        } else {
            let module = if frontend == Frontend::Ublk { "ublk_drv" } else { "nbd" };
            let help = format!("cannot create a block device (run `modprobe {module}`, or set `frontend \"socket\"`)");
            let (made, way) =
                kernel::Device::make(frontend, (volume, self.id), export).map_err(Exit::OsErr.why(help))?;
            match way {
                Way::Socket(socket) => self.take_stream(socket, true)?,
                Way::Queue(queue) => self.take_client(queue, true),
            }
            *self.device.lock().unwrap_or_else(PoisonError::into_inner) = Some(made.name.clone());
            let made = device.insert(made);
            made.show().map_err(Exit::OsErr.why(format!("cannot activate /dev/{}", made.name)))?;
            say!("{}", made.path.display());
        }
        let failed = Exit::CantCreate.why(format!("cannot create {}", control::nbd_path(volume).display()));
        let listener = control::bind(&control::nbd_path(volume), 0o600).map_err(failed)?;
        let holder = self.clone();
        spawn("clients", move || {
            for client in crate::net::sockets::callers(listener.incoming()) {
                if let Err(error) = holder.clone().greet(client) {
                    tracing::warn!("rejected an NBD client: {error}");
                }
            }
        })?;
        Ok(device)
    }

    fn greet(self: Arc<Self>, client: UnixStream) -> std::io::Result<()> {
        let open = self.clients.fetch_add(1, Ordering::AcqRel);
        let holder = self.clone();
        let greeted = if open >= nbd::CONNECTIONS_MAX {
            Err(nbd::bad(format!("too many connections ({open})")))
        } else {
            std::thread::Builder::new().name("greet".into()).spawn(move || holder.haggle(client)).map(drop)
        };
        if greeted.is_err() {
            self.clients.fetch_sub(1, Ordering::AcqRel);
        }
        greeted
    }

    fn haggle(&self, client: UnixStream) {
        let _ = client.set_read_timeout(Some(nbd::PATIENCE));
        let sectors = self.sectors.get().copied().unwrap_or_default();
        let export = Export { size: self.size.load(Ordering::Acquire), trims: self.is(&self.trims), sectors };
        match nbd::greet(&mut &client, export, !self.is(&self.sealed)) {
            Ok(true) if self.take_stream(client, false).is_ok() => return,
            Ok(_) => {}
            Err(error) => tracing::info!("NBD handshake failed: {error}"),
        }
        self.clients.fetch_sub(1, Ordering::AcqRel);
    }

    fn take_stream(&self, client: UnixStream, device: bool) -> Result<(), Failure> {
        let client = Stream::new(client).map_err(Exit::OsErr.why("cannot configure the NBD socket"))?;
        self.take_client(Box::new(client), device);
        Ok(())
    }

    /// Hands a client to the relay. `device` marks the kernel device, whose loss ends the lease term.
    fn take_client(&self, client: Box<dyn Client + Send>, device: bool) {
        if device {
            self.clients.fetch_add(1, Ordering::AcqRel); // socket clients are counted on accept
        }
        self.tell(Order::Client { client, device });
    }

    /// Sends a command to the relay, unless it has already exited.
    fn tell(&self, order: Order) {
        let _ = self.post.send(order);
    }

    fn relay(&self, mut relay: Relay) {
        let why = match relay.run() {
            Ok(()) => "the block device was disconnected externally".to_owned(),
            Err(error) => format!("protocol error from the replication daemon: {error}"),
        };
        let failed = relay.fail_all();
        if !self.is(&self.stopping) && !self.is(&self.sealed) {
            tracing::error!("{}: {why}; giving up the primary role and failing {failed} pending requests", self.volume);
            self.sealed.store(true, Ordering::Release);
            self.hang_up(std::net::Shutdown::Both);
        }
    }

    /// Reconnects the relay whenever it loses the engine. Runs in its own thread because the handshake blocks while the
    /// engine hangs.
    fn find_engines(&self, lost: &Receiver<()>) {
        while lost.recv().is_ok() {
            while !self.is(&self.sealed) {
                std::thread::sleep(AGAIN); // avoid a tight reconnect loop
                if let Ok((stream, _)) = engine(&self.volume) {
                    self.tell(Order::Engine(stream));
                    break;
                }
            }
        }
    }

    /// Watches the lease page and revokes I/O at the kill deadline, independently of the engine.
    fn follow(&self, mut tenancy: LeaseWatch) {
        while tenancy.look(clock::now()) != LeaseState::Expired {
            let now = clock::now();
            clock::sleep_until(now.boot + hotspare_core::time::nanos(tenancy.until_step(now, false)));
        }
        if !self.is(&self.stopping) {
            self.seal();
            self.hang_up(std::net::Shutdown::Both);
        }
    }

    fn seal(&self) {
        self.sealed.store(true, Ordering::Release);
        let (count, counted) = channel();
        self.tell(Order::Seal(count));
        let failed = counted.recv_timeout(SEAL_PATIENCE).unwrap_or(0); // an exited relay has nothing pending
        if failed > 0 {
            tracing::warn!("{}: I/O revoked, failing {failed} pending requests", self.volume);
        }
    }

    fn hang_up(&self, how: std::net::Shutdown) {
        if let Some(socket) = &*self.control.lock().unwrap_or_else(PoisonError::into_inner) {
            let _ = socket.shutdown(how);
        }
    }

    fn close(&self, device: &mut kernel::Device) {
        let users = if self.is(&self.settled) { Vec::new() } else { device.users() };
        if !users.is_empty() {
            tracing::error!("{}: {} is still in use: {}", self.volume, device.name, users.join(", "));
        }
        if let Err(error) = device.end() {
            tracing::error!("{}: cannot remove {}: {error}", self.volume, device.name);
        }
    }
}

/// Treats an unresponsive engine as gone. An engine that is killed while one of its threads waits for a hung disk keeps
/// its sockets open.
fn be_patient(reader: &BufReader<UnixStream>) -> Result<(), Failure> {
    reader
        .get_ref()
        .set_read_timeout(Some(ENGINE_PATIENCE))
        .map_err(Exit::OsErr.why("cannot configure the control socket"))
}

/// Connects to the engine's NBD socket and completes the handshake.
fn engine(volume: &str) -> std::io::Result<(UnixStream, Export)> {
    let stream = UnixStream::connect(control::engine_path(volume))?;
    let export = nbd::join(&mut &stream)?;
    Ok((stream, export))
}
