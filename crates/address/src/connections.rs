//! Lists and resets the TCP connections of an address (sock_diag(7), `SOCK_DESTROY`). Without a reset, clients wait for
//! responses that cannot arrive, and a server that stops gracefully waits for its clients: five seconds for nginx,
//! minutes for others.

use crate::sock_diag::{Entry, SockDiag};
use nix::errno::Errno;
use std::io;
use std::net::{IpAddr, SocketAddr};

/// All TCP states except LISTEN (10), CLOSE (7) and TIME-WAIT (6).
const CONNECTED: u32 = 0xfff & !(1 << 10) & !(1 << 7) & !(1 << 6);

/// Returns `(local, remote)` for every TCP connection whose local address is in `ips`.
pub fn connections(ips: &[IpAddr]) -> io::Result<Vec<(SocketAddr, SocketAddr)>> {
    let found =
        SockDiag::open()?.tcp(CONNECTED, false, |entry| ips.contains(&entry.local().ip()))?;
    Ok(found
        .iter()
        .map(|entry| (entry.local(), entry.remote()))
        .collect())
}

/// Resets every TCP connection whose local address is in `ips`, and returns the count per address. Call this before
/// removing the addresses, or the RST segments cannot be sent.
///
/// Fails without `CONFIG_INET_DIAG_DESTROY` or `CAP_NET_ADMIN`.
pub fn reset_connections(ips: &[IpAddr]) -> io::Result<Vec<usize>> {
    let diag = SockDiag::open()?;
    let index_of = |entry: &Entry| ips.iter().position(|ip| *ip == entry.local().ip());
    let mut ended = vec![0; ips.len()];

    for entry in diag.tcp(CONNECTED, false, |entry| index_of(entry).is_some())? {
        match diag.destroy(&entry) {
            Ok(()) => ended[index_of(&entry).expect("selected by its address")] += 1,
            Err(error) if error.raw_os_error() == Some(Errno::ENOENT as i32) => {} // Already closed.
            Err(error) => return Err(error),
        }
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
        let mut mapped =
            TcpStream::connect(("127.77.0.1", both.local_addr().unwrap().port())).unwrap();
        let mut accepted = both.accept().unwrap().0;
        let (mut server, mut client, listener) = pair("127.77.0.1");
        let (_kept, mut other, _) = pair("127.77.0.2");
        let ended =
            match reset_connections(&["127.77.0.3", "127.77.0.1"].map(|ip| ip.parse().unwrap())) {
                Ok(ended) => ended,
                Err(error) => {
                    assert!(!nix::unistd::geteuid().is_root(), "{error}");
                    return assert_eq!(error.raw_os_error(), Some(1), "{error}");
                }
            };
        assert!(
            ended[0] == 0 && ended[1] >= 2,
            "the servers' ends, and with them perhaps the clients'"
        );
        let kind = |result: io::Result<usize>| result.unwrap_err().kind();
        let mut byte = [0];
        assert_eq!(
            kind(server.read(&mut byte)),
            io::ErrorKind::ConnectionAborted
        );
        assert_eq!(kind(client.read(&mut byte)), io::ErrorKind::ConnectionReset);
        assert_eq!(
            kind(accepted.read(&mut byte)),
            io::ErrorKind::ConnectionAborted,
            "a socket for both families"
        );
        assert_eq!(kind(mapped.read(&mut byte)), io::ErrorKind::ConnectionReset);
        other.set_nonblocking(true).unwrap();
        assert_eq!(kind(other.read(&mut byte)), io::ErrorKind::WouldBlock);
        assert!(
            TcpStream::connect(listener.local_addr().unwrap()).is_ok(),
            "the listener is unaffected"
        );
    }
}
