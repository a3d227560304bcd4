//! Runs while a node of an address pair does not hear its peer (A1, A2).
//!
//! A standby probes the addresses, and tells the lease client if none answers. A primary keeps announcing them, so that
//! clients return to it when a split has healed.

use crate::permit::Permit;
use hotspare_address::announce::Announcer;
use hotspare_address::{InterfaceAddress, Link, interface_index};
use hotspare_daemon::{clock, say};
use hotspare_ipc::{Client, ControlRequest, TAKEOVER, Trigger};
use hotspare_os::{files, prelude::*};
use std::net::IpAddr;
use std::time::Duration;

const ROUND: Duration = Duration::from_millis(100);
/// The number of unanswered rounds that make a vacancy, and of rounds between two announcements.
const ROUNDS: u32 = 4;
/// The same if the gateway is silent too. That outlasts a switch port's spanning tree, but the gateway may be dead.
const ROUNDS_WITHOUT_GATEWAY: u32 = 450;

/// Counts the rounds in which no address has answered.
#[derive(Default)]
struct Silence {
    rounds: u32,
    /// The last of them, in which the gateways have answered.
    with_gateway: u32,
}

impl Silence {
    /// Adds a round, and returns whether the addresses are vacant.
    fn extend(&mut self, hears_gateways: bool) -> bool {
        self.rounds += 1;
        self.with_gateway = if hears_gateways {
            self.with_gateway + 1
        } else {
            0
        };
        self.with_gateway >= ROUNDS || self.rounds >= ROUNDS_WITHOUT_GATEWAY
    }
}

fn open(interface: &str, ip: IpAddr) -> Result<Announcer> {
    let index = interface_index(interface).map_err(crate::claim::to_failure)?;
    Announcer::new(index, ip).context(Exit::OsErr, format!("cannot probe on {interface}"))
}

/// Opens a socket for each IPv4 default gateway on the interfaces of `addresses`.
fn open_gateways(addresses: &[InterfaceAddress]) -> Vec<Announcer> {
    let gateway = |line: &str| {
        let [interface, "00000000", via, ..] = Vec::from_iter(line.split('\t'))[..] else {
            return None;
        };
        let ip = IpAddr::from(u32::from_str_radix(via, 16).ok()?.to_ne_bytes());
        let is_other_host = !ip.is_unspecified() && addresses.iter().all(|it| it.net.ip() != ip);
        let is_used = addresses.iter().any(|it| it.interface == interface);
        (is_other_host && is_used).then(|| open(interface, ip).ok())?
    };
    files::read_or_empty("/proc/net/route")
        .lines()
        .filter_map(gateway)
        .collect()
}

fn count_answers(sockets: &[Announcer]) -> usize {
    sockets.iter().filter_map(Announcer::read_conflict).count()
}

pub fn run(group: &str, addresses: &[InterfaceAddress]) -> Result<Exit> {
    let sockets = addresses.iter().map(|it| open(&it.interface, it.net.ip()));
    let mut sockets = sockets.collect::<Result<Vec<_>>>()?;
    let mut gateways = Vec::new();
    let mut silence = Silence::default();
    let mut logged = "";

    while Trigger::new(group, TAKEOVER).is_set() {
        if Permit::new(Some(group)).is_ok_and(|mut it| it.allows(clock::now())) {
            sockets.iter_mut().for_each(|it| drop(it.announce()));
            silence = Silence::default();
            std::thread::sleep(ROUND * ROUNDS);
            continue;
        }
        if gateways.is_empty() {
            gateways = open_gateways(addresses); // The route may return with the carrier.
        }

        let has_carrier =
            |it: &InterfaceAddress| Link::query(&it.interface).is_ok_and(|it| it.carrier);
        let is_sent = addresses.iter().all(has_carrier)
            && sockets.iter().chain(&gateways).all(|it| it.probe().is_ok());
        std::thread::sleep(ROUND);
        let hears_gateways = count_answers(&gateways) > 0 || gateways.is_empty();
        let state = if count_answers(&sockets) > 0 {
            silence = Silence::default();
            "an address still answers"
        } else if !is_sent {
            silence = Silence::default();
            sockets
                .iter_mut()
                .try_for_each(|it| it.refresh_link().map(drop))
                .context(Exit::Unavailable, "an interface has disappeared")?;
            "an interface has no carrier"
        } else if silence.extend(hears_gateways) {
            let report = ControlRequest::Vacant {
                group: group.into(),
            };
            let _ = Client::leased().and_then(|mut it| it.call(&report)); // The next round repeats it.
            "no address answers"
        } else if silence.rounds == 2 * ROUNDS {
            "so is the gateway, which delays a takeover by 45 s"
        } else {
            logged
        };
        if std::mem::replace(&mut logged, state) != state {
            say!("{group}: the peer is unreachable, and {state}");
        }
    }
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_gateway_delays_the_vacancy() {
        for (gateway_returns, vacant) in [(1, 4), (300, 303), (1000, 450)] {
            let mut silence = Silence::default();
            assert_eq!(
                (1..1000).find(|round| silence.extend(*round >= gateway_returns)),
                Some(vacant)
            );
        }
    }
}
