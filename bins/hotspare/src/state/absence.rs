//! Finds out why a node does not answer, so that status blames power or network only if nothing else explains it.

use super::snapshot::Snapshot;
use crate::local::process::output;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_daemon::datagrams::Port;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

const PROBE_TIMEOUT: Duration = Duration::from_millis(150);

/// What is known about a daemon that does not answer, although its machine is up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortState {
    /// The machine reports that nothing listens there.
    Closed,
    Silent,
}

/// Why a node that is up takes no part in a group.
#[derive(Clone, Debug)]
pub struct Absence {
    pub reason: String,
    pub action: String,
}

/// Tests the port of a daemon. Returns `None` if the machine does not respond at all.
pub fn probe(address: SocketAddr) -> Option<PortState> {
    if is_refused(send_empty_datagram(address)) {
        return Some(PortState::Closed);
    }

    let timeout = PROBE_TIMEOUT.as_secs_f32().to_string();
    let is_up = is_refused(TcpStream::connect_timeout(&address, PROBE_TIMEOUT))
        || output("ping", &["-nqc1", "-W", &timeout, &address.ip().to_string()]).is_some();
    is_up.then_some(PortState::Silent)
}

fn is_refused<T>(result: io::Result<T>) -> bool {
    result.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

fn send_empty_datagram(address: SocketAddr) -> io::Result<usize> {
    let any: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.set_read_timeout(Some(PROBE_TIMEOUT))?;
    socket.connect(address)?;
    socket.send(&[])?;
    socket.recv(&mut [0])
}

/// Explains why the daemon at `port` of node `name` does not answer, if its machine is known to be up.
pub fn explain(snapshot: &Snapshot, name: &str, port: Port) -> Option<Absence> {
    let is_voter = matches!(port, Port::Arbiter);
    let applies = |reason: &Reason| reason.cause == Cause::ConfigDiffers || (is_voter && reason.restricts());
    if let Some((_, reason)) = snapshot.voter_problems().find(|(node, reason)| *node == name && applies(reason)) {
        return Some(from_report(name, reason));
    }

    let daemon = if is_voter { "hotspare-arbiter" } else { "hotspare-leased" };
    let inspect = format!("on {name}, run `hotspare status`");
    let port = port.number(&snapshot.config);
    if name == snapshot.me && (is_voter || snapshot.leased.is_err()) {
        let action = format!("on {name}, check `systemctl status {daemon}`");
        return Some(Absence { reason: format!("{daemon} on {name} takes no part in the group"), action });
    }
    Some(match snapshot.details.ports.get(&(name.to_owned(), port))? {
        PortState::Closed => Absence {
            reason: format!(
                "{name} is unreachable, but up: {daemon} is not running there, or a firewall rejects UDP port {port}"
            ),
            action: inspect,
        },
        PortState::Silent => Absence {
            reason: format!("{name} is unreachable, but up: {daemon} does not answer on UDP port {port}"),
            action: format!("open UDP port {port} in the firewalls; if it is open: {inspect}"),
        },
    })
}

fn from_report(name: &str, reason: &Reason) -> Absence {
    let action = match reason.cause {
        Cause::Backoff => format!("wait until {name} has joined"),
        Cause::NoQuorum => format!("start the voters that {name} waits for"),
        Cause::ConfigDiffers => {
            format!("if {name} was reinstalled, run `hotspare replace-node {name}`; otherwise, `hotspare config sync`")
        }
        _ => format!("on {name}, run `hotspare status`"),
    };
    Absence { reason: format!("{name} does not vote: {}", reason.text), action }
}
