//! The NBD clients that the engine serves directly. The device server keeps their sockets and request logs, so that it
//! can lend them to the next engine, or shut them down without the engine's help (R10).

use crate::net::lending;
use crate::net::request_log::{self, RequestLog};
use crate::net::sockets::{Interest, Poll, Registration};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;

/// A client whose socket is, or will be, lent to the engine.
pub struct LentClient {
    pub socket: UnixStream,
    pub log: File,
    /// Whether this is the kernel device, whose loss ends the lease term.
    pub device: bool,
    /// Reports only a hang-up.
    _registration: Registration,
}

/// The lent clients by poll token, and the channel to the engine.
#[derive(Default)]
pub struct Lender {
    clients: BTreeMap<u64, LentClient>,
    channel: Option<UnixStream>,
}

impl Lender {
    /// Adds a client after its handshake, under the poll token `number`.
    pub fn add(
        &mut self,
        socket: UnixStream,
        device: bool,
        poll: &Poll,
        number: u64,
    ) -> io::Result<()> {
        let log = request_log::create()?;
        if device {
            reserve(RequestLog::open(&log)?)?;
        }
        let registration = poll.register(
            &socket,
            number,
            Interest {
                reads: false,
                writes: false,
            },
        )?;
        self.clients.insert(
            number,
            LentClient {
                socket,
                log,
                device,
                _registration: registration,
            },
        );
        self.lend(number);
        Ok(())
    }

    /// Lends all clients to a new engine. The previous channel must have ended.
    pub fn connect(&mut self, channel: UnixStream) {
        self.channel = Some(channel);
        self.lend(0);
    }

    /// Lends the clients from token `first` on.
    fn lend(&self, first: u64) {
        let Some(channel) = &self.channel else { return };
        let clients = || self.clients.range(first..).map(|(_, client)| client);
        let device = clients().position(|client| client.device);
        // After a broken pipe, the end of the channel follows.
        if let Err(error) = lending::lend(
            channel,
            clients().map(|client| (&client.socket, &client.log)),
            device,
        ) && !matches!(
            error.kind(),
            io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset
        ) {
            tracing::warn!("cannot pass an NBD client to the replication daemon: {error}");
            clients().for_each(|client| drop(client.socket.shutdown(Shutdown::Both)));
        }
    }

    /// Handles readiness of the channel, on which the engine never writes. Returns whether there was one.
    pub fn on_channel_ended(&mut self) -> bool {
        self.channel.take().is_some()
    }

    /// Removes a client that has hung up.
    pub fn remove(&mut self, number: u64) -> Option<LentClient> {
        self.clients.remove(&number)
    }

    /// Returns all clients. The channel must have ended.
    pub fn into_clients(self) -> Vec<LentClient> {
        self.clients.into_values().collect()
    }

    /// Disconnects all clients, which fails their requests even if the engine hangs.
    pub fn shut_down(&self) {
        self.clients
            .values()
            .for_each(|client| drop(client.socket.shutdown(Shutdown::Both)));
    }
}

/// Allocates the memory for the kernel's requests in the background, and keeps it locked until this process exits.
fn reserve(log: RequestLog) -> io::Result<()> {
    let thread = std::thread::Builder::new().spawn(move || {
        log.reserve_for_device();
        std::mem::forget(log);
    });
    thread.map(drop)
}
