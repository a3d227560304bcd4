//! Lists and resets the TCP connections of an address (sock_diag(7), `SOCK_DESTROY`). Without a reset, clients wait for
//! responses that cannot arrive, and a server that stops gracefully waits for its clients: five seconds for nginx,
//! minutes for others.

use netlink_sys::{Socket, protocols::NETLINK_SOCK_DIAG};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The legacy request, which covers all address families at once. Each dump walks the kernel's whole connection table
/// (2 ms for 256,000 buckets) while clients wait.
const TCPDIAG_GETSOCK: u16 = 18;
const SOCK_DESTROY: u16 = 21;
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
const REQUEST: u16 = 1;
const ACK: u16 = 4;
const DUMP: u16 = 0x300;
const TCP: u8 = 6;
/// Size of `struct nlmsghdr`, which precedes `inet_diag_req`, `inet_diag_req_v2` or `inet_diag_msg`.
const HEADER: usize = 16;
/// Position of `struct inet_diag_sockid` in the body of a destroy request and of a reply.
const ID: std::ops::Range<usize> = 8..56;
const REPLY_ID: std::ops::Range<usize> = 4..52;
/// Position of the state mask in `struct inet_diag_req`.
const STATES: std::ops::Range<usize> = 52..56;
const DUMP_REQUEST_LEN: usize = 60;
const AF_INET: u8 = 2;
/// All TCP states except LISTEN (10), CLOSE (7) and TIME-WAIT (6).
const CONNECTED: u32 = 0xfff & !(1 << 10) & !(1 << 7) & !(1 << 6);

fn request(kind: u16, flags: u16, body: &[u8]) -> Vec<u8> {
    let mut bytes = vec![0; HEADER];
    let length = u32::try_from(HEADER + body.len()).expect("short");
    bytes[0..4].copy_from_slice(&length.to_ne_bytes());
    bytes[4..6].copy_from_slice(&kind.to_ne_bytes());
    bytes[6..8].copy_from_slice(&(REQUEST | flags).to_ne_bytes());
    bytes.extend_from_slice(body);
    bytes
}

/// Builds a request that lists all connections.
fn dump_request() -> Vec<u8> {
    let mut body = [0; DUMP_REQUEST_LEN];
    body[STATES].copy_from_slice(&CONNECTED.to_ne_bytes());
    request(TCPDIAG_GETSOCK, DUMP, &body)
}

/// Builds a request that resets one connection.
fn destroy_request(family: u8, id: &[u8]) -> Vec<u8> {
    let mut body = [0; ID.end];
    (body[0], body[1]) = (family, TCP);
    body[4..8].copy_from_slice(&CONNECTED.to_ne_bytes());
    body[ID].copy_from_slice(id);
    request(SOCK_DESTROY, ACK, &body)
}

/// Decodes a socket address from a port and an IP address in network byte order.
fn decode_endpoint(family: u8, port: &[u8], ip: &[u8]) -> SocketAddr {
    let bytes: [u8; 16] = ip.try_into().expect("sixteen");
    let ip = match family {
        AF_INET => IpAddr::V4(Ipv4Addr::new(bytes[0], bytes[1], bytes[2], bytes[3])),
        _ => IpAddr::V6(Ipv6Addr::from(bytes)).to_canonical(),
    };
    (ip, u16::from_be_bytes([port[0], port[1]])).into()
}

/// Calls `each` with the type and body of every reply message until it returns true.
fn read(socket: &Socket, mut each: impl FnMut(u16, &[u8]) -> io::Result<bool>) -> io::Result<()> {
    loop {
        let (buffer, _) = socket.recv_from_full()?;
        let mut rest = buffer.as_slice();
        while let Some((header, _)) = rest.split_first_chunk::<HEADER>() {
            let length = u32::from_ne_bytes(header[0..4].try_into().expect("four"));
            let length = usize::try_from(length).unwrap_or(usize::MAX);
            let Some(body) = rest.get(HEADER..length) else { return Err(io::ErrorKind::InvalidData.into()) };
            if each(u16::from_ne_bytes(header[4..6].try_into().expect("two")), body)? {
                return Ok(());
            }
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

/// Converts the body of an `NLMSG_ERROR` message to a result.
fn decode_ack(body: &[u8]) -> io::Result<()> {
    let code = body.first_chunk().map_or(0, |bytes| i32::from_ne_bytes(*bytes));
    if code == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(-code)) }
}

fn open() -> io::Result<Socket> {
    let mut socket = Socket::new(NETLINK_SOCK_DIAG)?;
    socket.bind_auto()?;
    socket.connect(&netlink_sys::SocketAddr::new(0, 0))?;
    Ok(socket)
}

/// A connection: the index of its local address, its family and its `struct inet_diag_sockid`.
type SocketEntry = (usize, u8, Vec<u8>);

fn find(socket: &Socket, ips: &[IpAddr]) -> io::Result<Vec<SocketEntry>> {
    let mut found = Vec::new();
    socket.send(&dump_request(), 0)?;
    read(socket, |kind, body| match (kind, body) {
        (NLMSG_DONE, _) => Ok(true),
        (NLMSG_ERROR, _) => decode_ack(body).map(|()| true),
        (_, [family, ..]) => {
            let id = body.get(REPLY_ID);
            let index =
                id.and_then(|id| ips.iter().position(|ip| *ip == decode_endpoint(*family, &id[0..2], &id[4..20]).ip()));
            found.extend(index.zip(id).map(|(index, id)| (index, *family, id.to_vec())));
            Ok(false)
        }
        (_, []) => Err(io::ErrorKind::InvalidData.into()),
    })?;
    Ok(found)
}

/// Returns `(local, remote)` for every TCP connection whose local address is in `ips`.
///
/// # Errors
/// Fails if the connections cannot be listed.
pub fn connections(ips: &[IpAddr]) -> io::Result<Vec<(SocketAddr, SocketAddr)>> {
    let found = find(&open()?, ips)?.into_iter();
    Ok(found
        .map(|(_, family, id)| {
            (decode_endpoint(family, &id[0..2], &id[4..20]), decode_endpoint(family, &id[2..4], &id[20..36]))
        })
        .collect())
}

/// Resets every TCP connection whose local address is in `ips`, and returns the count per address. Call this before
/// removing the addresses, or the RST segments cannot be sent.
///
/// # Errors
/// Fails without `CONFIG_INET_DIAG_DESTROY` or `CAP_NET_ADMIN`.
pub fn reset_connections(ips: &[IpAddr]) -> io::Result<Vec<usize>> {
    let socket = open()?;
    let mut ended = vec![0; ips.len()];
    for (index, family, id) in find(&socket, ips)? {
        socket.send(&destroy_request(family, &id), 0)?;
        read(&socket, |kind, body| if kind == NLMSG_ERROR { decode_ack(body).map(|()| true) } else { Ok(false) })
            .map(|()| ended[index] += 1)
            .or_else(|error| if error.raw_os_error() == Some(2) { Ok(()) } else { Err(error) })?; // Already closed.
    }
    Ok(ended)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::net::{TcpListener, TcpStream};

    /// As root, both ends see the reset. Without privileges, the kernel returns EPERM.
    #[test]
    fn resets_only_connections_of_the_given_addresses() {
        let pair = |ip: &str| {
            let listener = TcpListener::bind((ip, 0)).unwrap();
            let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            (listener.accept().unwrap().0, client, listener)
        };
        let both = TcpListener::bind(("::", 0)).unwrap();
        let mut mapped = TcpStream::connect(("127.77.0.1", both.local_addr().unwrap().port())).unwrap();
        let mut accepted = both.accept().unwrap().0;
        let (mut server, mut client, listener) = pair("127.77.0.1");
        let (_kept, mut other, _) = pair("127.77.0.2");
        let ended = match reset_connections(&["127.77.0.3", "127.77.0.1"].map(|ip| ip.parse().unwrap())) {
            Ok(ended) => ended,
            Err(error) => {
                assert!(!nix::unistd::geteuid().is_root(), "{error}");
                return assert_eq!(error.raw_os_error(), Some(1), "{error}");
            }
        };
        assert!(ended[0] == 0 && ended[1] >= 2, "the servers' ends, and with them perhaps the clients'");
        let kind = |result: io::Result<usize>| result.unwrap_err().kind();
        let mut byte = [0];
        assert_eq!(kind(server.read(&mut byte)), io::ErrorKind::ConnectionAborted);
        assert_eq!(kind(client.read(&mut byte)), io::ErrorKind::ConnectionReset);
        assert_eq!(kind(accepted.read(&mut byte)), io::ErrorKind::ConnectionAborted, "a socket for both families");
        assert_eq!(kind(mapped.read(&mut byte)), io::ErrorKind::ConnectionReset);
        other.set_nonblocking(true).unwrap();
        assert_eq!(kind(other.read(&mut byte)), io::ErrorKind::WouldBlock);
        assert!(TcpStream::connect(listener.local_addr().unwrap()).is_ok(), "the listener is unaffected");
    }
}
