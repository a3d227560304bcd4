//! Sends and receives the packets with which cluster-wide commands test that the cluster's ports are open.
//!
//! UDP probes are received on a raw socket, which gets a copy of every datagram that has passed the firewall. The test
//! therefore works whether or not a daemon has the port.

use hotspare_config::Link;
use hotspare_daemon::resolver;
use hotspare_remote_protocol::ports::Probe;
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

const REPEATS: u32 = 3;
const REPEAT_INTERVAL: Duration = Duration::from_millis(70);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

fn destinations(probe: &Probe) -> Vec<SocketAddr> {
    let link = probe
        .host
        .parse()
        .map_or_else(|_| Link::Name(probe.host.clone()), Link::Address);
    resolver::lookup(&link)
        .into_iter()
        .flatten()
        .map(|ip| SocketAddr::new(ip, probe.port))
        .collect()
}

/// Receives probes until the process exits.
pub struct ProbeListener {
    arrived: Receiver<u32>,
    _listeners: Vec<TcpListener>,
}

impl ProbeListener {
    /// Starts listening. A TCP port that is in use already has a listener.
    pub fn start(token: u64, tcp_ports: &[u16]) -> io::Result<ProbeListener> {
        let raw = |family| {
            socket(
                family,
                SockType::Raw,
                SockFlag::SOCK_CLOEXEC,
                SockProtocol::Udp,
            )
        };
        let (sender, arrived) = channel();
        for descriptor in [raw(AddressFamily::Inet)?]
            .into_iter()
            .chain(raw(AddressFamily::Inet6).ok())
        {
            let socket = UdpSocket::from(descriptor);
            let sender = sender.clone();
            std::thread::spawn(move || {
                let mut packet = [0; 256];
                while let Ok(length) = socket.recv(&mut packet) {
                    let id = packet[..length]
                        .strip_suffix(&token.to_be_bytes())
                        .and_then(|rest| rest.last_chunk());
                    let _ = id.map(|id| sender.send(u32::from_be_bytes(*id)));
                }
            });
        }

        let any: [IpAddr; 2] = [Ipv6Addr::UNSPECIFIED.into(), Ipv4Addr::UNSPECIFIED.into()];
        let addresses = tcp_ports
            .iter()
            .flat_map(|port| any.map(|ip| SocketAddr::new(ip, *port)));
        Ok(ProbeListener {
            arrived,
            _listeners: addresses
                .filter_map(|it| TcpListener::bind(it).ok())
                .collect(),
        })
    }

    /// Returns the ids of the UDP probes, once none has arrived for a moment.
    pub fn finish(self) -> Vec<u32> {
        let ids: BTreeSet<u32> =
            std::iter::from_fn(|| self.arrived.recv_timeout(REPEAT_INTERVAL).ok()).collect();
        ids.into_iter().collect()
    }
}

/// Sends all probes, and returns the ids of the TCP probes that connected.
pub fn send(token: u64, probes: &[Probe]) -> Vec<u32> {
    std::thread::scope(|scope| {
        let tcp: Vec<_> = probes
            .iter()
            .filter(|it| it.tcp)
            .map(|it| scope.spawn(move || connect(it)))
            .collect();

        let v4 = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0));
        let v6 = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0));
        let udp = probes.iter().filter(|probe| !probe.tcp);
        let udp: Vec<_> = udp
            .flat_map(|probe| destinations(probe).into_iter().map(|to| (probe.id, to)))
            .collect();
        for repeat in 0..REPEATS {
            if repeat > 0 {
                std::thread::sleep(REPEAT_INTERVAL);
            }
            for (id, to) in &udp {
                let payload = [&id.to_be_bytes()[..], &token.to_be_bytes()].concat();
                let socket = if to.is_ipv4() { &v4 } else { &v6 };
                let _ = socket.as_ref().map(|socket| socket.send_to(&payload, to));
            }
        }

        tcp.into_iter()
            .filter_map(|thread| thread.join().ok().flatten())
            .collect()
    })
}

/// Returns the id of a TCP probe if it connects.
fn connect(probe: &Probe) -> Option<u32> {
    destinations(probe)
        .iter()
        .any(|to| TcpStream::connect_timeout(to, CONNECT_TIMEOUT).is_ok())
        .then_some(probe.id)
}
