//! Reads the queues in which clients wait for the servers of this network namespace.

pub use crate::sock_diag::UnixSocket;
use crate::sock_diag::{Entry, SockDiag};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

pub(crate) const ESTABLISHED: u32 = 1 << 1;
const TIME_WAIT: u32 = 1 << 6;
const UNCONNECTED: u32 = 1 << 7;
const CLOSE_WAIT: u32 = 1 << 8;
pub(crate) const LISTEN: u32 = 1 << 10;
const TIME_WAIT_LENGTH: Duration = Duration::from_secs(60);
/// Lower ports count as those of servers even if the range of ephemeral ports has been widened.
const EPHEMERAL_PORTS_START: u16 = 32768;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Port {
    Tcp(u16),
    Udp(u16),
    /// The inode of a listening Unix socket.
    Unix(u32),
}

impl std::fmt::Display for Port {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Port::Tcp(number) => write!(f, "TCP port {number}"),
            Port::Udp(number) => write!(f, "UDP port {number}"),
            Port::Unix(_) => write!(f, "a Unix socket"),
        }
    }
}

/// A listening TCP socket, or the UDP socket of a server.
#[derive(Debug, PartialEq, Eq)]
pub struct Listener {
    pub port: Port,
    pub local: SocketAddr,
    /// The connections that are not accepted yet, including those that the client has reset, or the unread bytes.
    pub queued: u32,
    /// The inode number of the cgroup in which the socket was created.
    pub cgroup: Option<u64>,
}

impl Listener {
    fn new(entry: &Entry, port: fn(u16) -> Port) -> Listener {
        let local = entry.local();
        Listener {
            port: port(local.port()),
            local,
            queued: entry.receive_queue(),
            cgroup: entry.cgroup(),
        }
    }

    /// Returns whether this socket receives the TCP connections to `local`.
    #[must_use]
    pub fn receives(&self, local: SocketAddr) -> bool {
        self.port == Port::Tcp(local.port())
            && (self.local.ip().is_unspecified() || self.local.ip() == local.ip())
    }
}

/// The server's end of a TCP connection.
#[derive(Debug)]
pub struct Client {
    pub local: SocketAddr,
    pub id: u64,
    /// `None` until the server has accepted the connection.
    pub accepted: Option<Connection>,
}

/// What a server has done on a connection, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Connection {
    pub read: u64,
    pub written: u64,
    /// The client has closed its side.
    pub is_closed: bool,
}

/// Lists the listening Unix sockets.
pub fn unix_listeners() -> io::Result<Vec<UnixSocket>> {
    match SockDiag::open()?.unix(LISTEN) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()), // The kernel lacks unix_diag.
        other => other,
    }
}

/// Lists the accepted connections of all Unix sockets.
pub fn unix_clients() -> io::Result<Vec<UnixSocket>> {
    SockDiag::open()?.unix(ESTABLISHED)
}

/// Lists all listeners. UDP sockets on ephemeral ports are left out, because a sender need not read its socket.
pub fn listeners() -> io::Result<Vec<Listener>> {
    let diag = SockDiag::open()?;
    let tcp = diag.tcp(LISTEN, false, |_| true)?;

    let udp = match diag.udp(UNCONNECTED, |entry| {
        entry.local().port() < EPHEMERAL_PORTS_START
    }) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(), // The kernel lacks udp_diag.
        other => other?,
    };

    let tcp = tcp.iter().map(|entry| Listener::new(entry, Port::Tcp));
    Ok(tcp
        .chain(udp.iter().map(|entry| Listener::new(entry, Port::Udp)))
        .collect())
}

/// Returns the time since a server last closed a connection of one of the `listeners`, if that is under a minute.
pub fn last_close(listeners: &[&Listener]) -> io::Result<Option<Duration>> {
    let closed = SockDiag::open()?.tcp(TIME_WAIT, false, |entry| {
        listeners.iter().any(|it| it.receives(entry.local()))
    })?;
    let left = closed.iter().map(Entry::expires_ms).max();
    Ok(left.map(|ms| TIME_WAIT_LENGTH.saturating_sub(Duration::from_millis(ms.into()))))
}

/// Lists the TCP connections of the `listeners`.
pub fn clients(listeners: &[&Listener]) -> io::Result<Vec<Client>> {
    let is_wanted = |entry: &Entry| listeners.iter().any(|it| it.receives(entry.local()));
    let entries = SockDiag::open()?.tcp(ESTABLISHED | CLOSE_WAIT, true, is_wanted)?;
    let clients = entries.iter().map(|entry| Client {
        local: entry.local(),
        id: entry.cookie(),
        accepted: entry.has_inode().then(|| Connection {
            read: entry.read().unwrap_or(0),
            written: entry.written().unwrap_or(0),
            is_closed: entry.is_in(CLOSE_WAIT),
        }),
    });
    Ok(clients.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn a_unix_client_is_queued_until_it_is_accepted() {
        use std::os::linux::net::SocketAddrExt;
        use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};

        let name = format!("hotspare-queues-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&name).unwrap();
        let server = UnixListener::bind_addr(&address).unwrap();
        let is_ours = |it: &UnixSocket| it.name.ends_with(name.as_bytes());
        let counts = || {
            let listener = unix_listeners().unwrap().into_iter().find(is_ours);
            let clients = unix_clients().unwrap().into_iter().filter(is_ours);
            (listener.unwrap().queued, clients.count())
        };

        let _client = UnixStream::connect_addr(&address).unwrap();
        assert_eq!(counts(), (1, 0));
        let _accepted = server.accept().unwrap();
        assert_eq!(counts(), (0, 1));
    }

    #[test]
    fn only_what_the_server_does_counts_as_transferred() {
        let server = TcpListener::bind("127.77.0.9:0").unwrap();
        let local = server.local_addr().unwrap();
        let transferred = || {
            let all = clients(&listeners().unwrap().iter().collect::<Vec<_>>()).unwrap();
            let mut found: Vec<_> = all
                .iter()
                .filter(|it| it.local == local)
                .map(|it| it.accepted.map(|it| it.read + it.written))
                .collect();
            found.sort_unstable();
            found
        };
        let mut first = TcpStream::connect(local).unwrap();
        let _second = TcpStream::connect(local).unwrap();
        let mut accepted = server.accept().unwrap().0;

        first.write_all(b"ping").unwrap();
        accepted.peek(&mut [0]).unwrap();
        assert_eq!(transferred(), [None, Some(0)]);

        accepted.read_exact(&mut [0; 4]).unwrap();
        accepted.write_all(b"ok").unwrap();
        assert_eq!(transferred(), [None, Some(6)]);
    }
}
