//! Detects the first response sent from an address, which marks the end of an outage.

use crate::announce::{BROADCAST, to_link};
use crate::bpf::{BYTE, HALF, WORD, only_answers};
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, bind, recv, socket};
use socket2::{SockFilter, SockRef};
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

/// Only sockets bound to all protocols see outgoing packets.
const ALL: u16 = 3;
/// Offsets of packet metadata in a socket filter.
const KIND: u32 = 0xffff_f000;
const WAY: u32 = 0xffff_f004;
const OUT: u32 = 4;

/// A watch for outgoing responses. Its filter runs on every packet of the interface, so keep it short-lived.
pub struct Answers(OwnedFd);

impl Answers {
    /// Opens a packet socket on the interface; needs CAP_NET_RAW.
    ///
    /// # Errors
    /// Fails if the socket cannot be opened.
    pub fn of(index: u32, ip: IpAddr) -> io::Result<Answers> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let socket = socket(AddressFamily::Packet, SockType::Datagram, flags, None)?;
        SockRef::from(&socket).attach_filter(&filter(ip))?;
        bind(socket.as_raw_fd(), &to_link(index, ALL, BROADCAST))?;
        Ok(Answers(socket))
    }

    /// Returns whether a response has been sent.
    #[must_use]
    pub fn heard(&self) -> bool {
        recv(self.0.as_raw_fd(), &mut [0], MsgFlags::empty()).is_ok()
    }
}

impl AsFd for Answers {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Builds the filter. The offsets assume an IP header without options, as the kernel generates it.
fn filter(ip: IpAddr) -> Vec<SockFilter> {
    let out = (BYTE, WAY, OUT);
    match ip {
        IpAddr::V4(ip) => only_answers(&[out, (HALF, KIND, 0x0800), (WORD, 12, ip.to_bits())], 9, 20),
        IpAddr::V6(ip) => {
            let from = (0..4_u8).map(|n| (WORD, 8 + 4 * u32::from(n), (ip.to_bits() >> (96 - 32 * n)) as u32));
            let wanted: Vec<_> = [out, (HALF, KIND, 0x86dd)].into_iter().chain(from).collect();
            only_answers(&wanted, 6, 40)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use socket2::{Domain, Socket, Type};
    use std::io::{Read, Write};
    use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};

    /// Runs in a private network namespace.
    #[test]
    fn detects_responses_and_ignores_requests() {
        if nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).is_err() {
            return assert!(!nix::unistd::geteuid().is_root());
        }
        assert!(std::process::Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
        assert!(
            std::process::Command::new("ip").args(["addr", "add", "::2/128", "dev", "lo"]).status().unwrap().success()
        );
        let loopback = nix::net::if_::if_nametoindex("lo").unwrap();
        for (server, client) in [("127.77.0.1", "127.0.0.1"), ("::2", "::1")] {
            let hears = || Answers::of(loopback, server.parse().unwrap()).unwrap();
            let (answers, listener) = (hears(), TcpListener::bind((server, 0)).unwrap());
            // Without a bind, the kernel would use the server's address as the source.
            let asks = Socket::new(Domain::for_address(listener.local_addr().unwrap()), Type::STREAM, None).unwrap();
            asks.bind(&SocketAddr::new(client.parse().unwrap(), 0).into()).unwrap();
            asks.connect(&listener.local_addr().unwrap().into()).unwrap();
            let mut asks = TcpStream::from(asks);
            asks.write_all(b"?").unwrap();
            let mut serves = listener.accept().unwrap().0;
            serves.read_exact(&mut [0]).unwrap();
            assert!(!answers.heard(), "{server}: a handshake is not a response");
            serves.write_all(b"!").unwrap();
            asks.read_exact(&mut [0]).unwrap();
            assert!(answers.heard(), "{server}: answered");
            let (answers, serves) = (hears(), UdpSocket::bind((server, 53)).unwrap());
            let asks = UdpSocket::bind((client, 0)).unwrap();
            asks.send_to(b"?", serves.local_addr().unwrap()).unwrap();
            let (_, from) = serves.recv_from(&mut [0]).unwrap();
            UdpSocket::bind((server, 0)).unwrap().send_to(b"?", asks.local_addr().unwrap()).unwrap();
            assert!(!answers.heard(), "{server}: UDP requests are not responses");
            asks.recv(&mut [0]).unwrap();
            serves.send_to(b"!", from).unwrap();
            asks.recv(&mut [0]).unwrap();
            assert!(answers.heard(), "{server}: a UDP response was sent");
        }
    }
}
