//! Detects the first response sent from an address, which marks the end of an outage.

use crate::announce::{BROADCAST, link_address};
use crate::bpf::{BYTE, HALF, WORD, match_responses};
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, bind, recv, socket};
use socket2::{SockFilter, SockRef};
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

/// Only sockets bound to all protocols see outgoing packets.
const ETH_P_ALL: u16 = 3;
/// Offsets of packet metadata in a socket filter.
const SKF_AD_PROTOCOL: u32 = 0xffff_f000;
const SKF_AD_PKTTYPE: u32 = 0xffff_f004;
const PACKET_OUTGOING: u32 = 4;

/// A watch for outgoing responses. Its filter runs on every packet of the interface, so keep it short-lived.
pub struct ResponseWatch(OwnedFd);

impl ResponseWatch {
    /// Opens a packet socket on the interface; needs CAP_NET_RAW.
    pub fn open(index: u32, ip: IpAddr) -> io::Result<ResponseWatch> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let socket = socket(AddressFamily::Packet, SockType::Datagram, flags, None)?;
        SockRef::from(&socket).attach_filter(&filter(ip))?;
        bind(
            socket.as_raw_fd(),
            &link_address(index, ETH_P_ALL, BROADCAST),
        )?;
        Ok(ResponseWatch(socket))
    }

    /// Returns whether a response has been sent.
    #[must_use]
    pub fn has_responded(&self) -> bool {
        recv(self.0.as_raw_fd(), &mut [0], MsgFlags::empty()).is_ok()
    }
}

impl AsFd for ResponseWatch {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Builds the filter. The offsets assume an IP header without options, as the kernel generates it.
fn filter(ip: IpAddr) -> Vec<SockFilter> {
    let out = (BYTE, SKF_AD_PKTTYPE, PACKET_OUTGOING);
    match ip {
        IpAddr::V4(ip) => match_responses(
            &[
                out,
                (HALF, SKF_AD_PROTOCOL, 0x0800),
                (WORD, 12, ip.to_bits()),
            ],
            9,
            20,
        ),
        IpAddr::V6(ip) => {
            let from = (0..4_u8).map(|n| {
                (
                    WORD,
                    8 + 4 * u32::from(n),
                    (ip.to_bits() >> (96 - 32 * n)) as u32,
                )
            });
            let wanted: Vec<_> = [out, (HALF, SKF_AD_PROTOCOL, 0x86dd)]
                .into_iter()
                .chain(from)
                .collect();
            match_responses(&wanted, 6, 40)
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
        assert!(
            std::process::Command::new("ip")
                .args(["link", "set", "lo", "up"])
                .status()
                .unwrap()
                .success()
        );
        assert!(
            std::process::Command::new("ip")
                .args(["addr", "add", "::2/128", "dev", "lo"])
                .status()
                .unwrap()
                .success()
        );
        // The kernel activates an IPv6 address in the background, and adds its route last.
        let began = std::time::Instant::now();
        let routes = || {
            std::process::Command::new("ip")
                .args(["-6", "route", "show", "table", "local", "::2"])
                .output()
        };
        while routes().unwrap().stdout.is_empty() {
            assert!(began.elapsed().as_secs() < 10, "::2 has no local route");
        }
        let loopback = nix::net::if_::if_nametoindex("lo").unwrap();
        for (server, client) in [("127.77.0.1", "127.0.0.1"), ("::2", "::1")] {
            let open_watch = || ResponseWatch::open(loopback, server.parse().unwrap()).unwrap();
            let (watch, listener) = (open_watch(), TcpListener::bind((server, 0)).unwrap());
            // Without a bind, the kernel would use the server's address as the source.
            let requester = Socket::new(
                Domain::for_address(listener.local_addr().unwrap()),
                Type::STREAM,
                None,
            )
            .unwrap();
            requester
                .bind(&SocketAddr::new(client.parse().unwrap(), 0).into())
                .unwrap();
            requester
                .connect(&listener.local_addr().unwrap().into())
                .unwrap();
            let mut requester = TcpStream::from(requester);
            requester.write_all(b"?").unwrap();
            let mut responder = listener.accept().unwrap().0;
            responder.read_exact(&mut [0]).unwrap();
            assert!(
                !watch.has_responded(),
                "{server}: a handshake is not a response"
            );
            responder.write_all(b"!").unwrap();
            requester.read_exact(&mut [0]).unwrap();
            assert!(watch.has_responded(), "{server}: answered");
            let (watch, responder) = (open_watch(), UdpSocket::bind((server, 53)).unwrap());
            let requester = UdpSocket::bind((client, 0)).unwrap();
            requester
                .send_to(b"?", responder.local_addr().unwrap())
                .unwrap();
            let (_, from) = responder.recv_from(&mut [0]).unwrap();
            UdpSocket::bind((server, 0))
                .unwrap()
                .send_to(b"?", requester.local_addr().unwrap())
                .unwrap();
            assert!(
                !watch.has_responded(),
                "{server}: UDP requests are not responses"
            );
            requester.recv(&mut [0]).unwrap();
            responder.send_to(b"!", from).unwrap();
            requester.recv(&mut [0]).unwrap();
            assert!(watch.has_responded(), "{server}: a UDP response was sent");
        }
    }
}
