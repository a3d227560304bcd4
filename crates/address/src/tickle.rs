//! Tickle ACKs, which reset clients' connections to the previous owner of an address.
//!
//! This host sends an ACK with invalid sequence numbers. The client replies with the correct ones, and the local
//! kernel, which has no such connection, responds with a valid RST. Live connections are unaffected.

use crate::announce::checksum;
use socket2::{Domain, Protocol, Socket, Type};
use std::io;
use std::net::{IpAddr, SocketAddr};

const TCP: u8 = 6;
/// With this protocol the caller supplies the IP header (raw(7)).
const IPPROTO_RAW: i32 = 255;
const HALF: u32 = 1 << 31;

/// Sends tickle ACKs for `connections`, a sorted list of `(local, remote)` pairs. Vary `guess` between calls, because
/// it may happen to be a valid sequence number.
///
/// Fails if a packet cannot be sent, because its source address is not local or `CAP_NET_RAW` is missing.
pub fn tickle(connections: &[(SocketAddr, SocketAddr)], guess: u32) -> io::Result<()> {
    let mut done = Ok(());
    for of_one in connections.chunk_by(|one, next| one.0.ip() == next.0.ip()) {
        done = done.and(tickle_from(of_one[0].0.ip(), of_one, guess));
    }
    done
}

fn tickle_from(ip: IpAddr, connections: &[(SocketAddr, SocketAddr)], guess: u32) -> io::Result<()> {
    let domain = if ip.is_ipv4() {
        Domain::IPV4
    } else {
        Domain::IPV6
    };
    let socket = Socket::new(domain, Type::RAW, Some(Protocol::from(IPPROTO_RAW)))?;
    socket.bind(&SocketAddr::new(ip, 0).into())?; // Routing may depend on the source address.
    let mut done = Ok(());
    for (local, client) in connections {
        // Stateful firewalls pass old segments and drop those ahead of the window. One combination is old in both
        // numbers.
        for (sequence, acknowledged) in [(0, 0), (0, HALF), (HALF, 0), (HALF, HALF)] {
            let ack = packet(
                *local,
                *client,
                guess.wrapping_add(sequence),
                guess.wrapping_add(acknowledged),
            );
            let sent = socket.send_to(&ack, &SocketAddr::new(client.ip(), 0).into());
            done = done.and(sent.map(drop));
        }
    }
    done
}

/// Builds an IP packet containing a bare ACK (RFC 9293).
fn packet(from: SocketAddr, to: SocketAddr, sequence: u32, acknowledged: u32) -> Vec<u8> {
    let mut tcp = [from.port().to_be_bytes(), to.port().to_be_bytes()].concat();
    tcp.extend(sequence.to_be_bytes());
    tcp.extend(acknowledged.to_be_bytes());
    tcp.extend([0x50, 0x10, 4, 0, 0, 0, 0, 0]);
    let sum = checksum(from.ip(), to.ip(), TCP, &tcp);
    tcp[16..18].copy_from_slice(&sum);
    let header = match (from.ip(), to.ip()) {
        // The kernel fills in length and checksum.
        (IpAddr::V4(from), IpAddr::V4(to)) => [
            &[0x45, 0, 0, 0, 0, 0, 0, 0, 64, TCP, 0, 0][..],
            &from.octets(),
            &to.octets(),
        ]
        .concat(),
        (IpAddr::V6(from), IpAddr::V6(to)) => [
            &[0x60, 0, 0, 0, 0, 20, TCP, 64][..],
            &from.octets(),
            &to.octets(),
        ]
        .concat(),
        _ => Vec::new(), // Mixed families cannot occur, and the kernel would reject the packet.
    };
    [header, tcp].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sys::socket::{setsockopt, sockopt::TcpRepair};
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::time::Duration;

    /// Runs in a private network namespace. `TCP_REPAIR` closes the server side without sending anything.
    #[test]
    fn resets_orphaned_connections_and_spares_live_ones() {
        if nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).is_err() {
            return assert!(!nix::unistd::geteuid().is_root());
        }
        assert!(
            std::process::Command::new("ip")
                .args(["link", "set", "lo", "up"])
                .status()
                .unwrap()
                .success()
        );
        for ip in ["127.77.0.1", "::1"] {
            let listener = TcpListener::bind((ip, 0)).unwrap();
            let pair = || {
                let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
                client
                    .set_read_timeout(Some(Duration::from_secs(10)))
                    .unwrap();
                (listener.accept().unwrap().0, client)
            };
            let ((dead, mut waits), (mut lives, mut served)) = (pair(), pair());
            let both = [&waits, &served]
                .map(|client| (client.peer_addr().unwrap(), client.local_addr().unwrap()));
            setsockopt(&dead, TcpRepair, &1).unwrap();
            drop(dead);
            for guess in [0, 1 << 30, 3 << 30] {
                tickle(&both, guess).unwrap();
            }
            let ended = waits.read(&mut [0]).unwrap_err();
            assert_eq!(
                ended.kind(),
                io::ErrorKind::ConnectionReset,
                "{ip}: {ended}"
            );
            lives.write_all(b"a").unwrap();
            assert_eq!(served.read(&mut [0]).unwrap(), 1);
        }
        let elsewhere = ["192.0.2.1:80", "192.0.2.2:4000"].map(|end| end.parse().unwrap());
        assert!(
            tickle(&[elsewhere.into()], 0).is_err(),
            "the source address is not local"
        );
    }
}
