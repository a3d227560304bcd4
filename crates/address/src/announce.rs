//! Address announcements and duplicate detection with ARP (RFC 5227) and neighbour discovery (RFC 4861).

use crate::Link;
use crate::bpf::{BYTE, HALF, WORD, match_all};
use nix::sys::socket::{
    AddressFamily, LinkAddr, MsgFlags, SockFlag, SockType, SockaddrLike, bind, recv, sendto, socket,
};
use socket2::{SockFilter, SockRef};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

const ETH_ARP: u16 = 0x0806;
const ETH_IPV6: u16 = 0x86dd;
pub(crate) const BROADCAST: [u8; 6] = [0xff; 6];
/// Flags of a neighbour advertisement.
const ROUTER: u8 = 0x80;
const OVERRIDE: u8 = 0x20;

/// Another host that claims the same address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConflictingHost {
    pub mac: [u8; 6],
}

impl std::fmt::Display for ConflictingHost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.mac.map(|byte| format!("{byte:02x}")).join(":"))
    }
}

/// Announces one address on one interface and listens for conflicts.
pub struct Announcer {
    socket: OwnedFd,
    index: u32,
    link: Link,
    mac: [u8; 6],
    ip: IpAddr,
}

/// Checks whether another host on the link of `interface` has `ip`.
#[must_use]
pub fn is_answered(interface: &str, ip: IpAddr) -> bool {
    let announcer = crate::interface_index(interface)
        .ok()
        .and_then(|index| Announcer::new(index, ip).ok());
    let answers = |announcer: &Announcer| {
        let _ = announcer.probe();
        std::thread::sleep(std::time::Duration::from_millis(100));
        announcer.read_conflict().is_some()
    };
    announcer.is_some_and(|announcer| (0..3).any(|_| answers(&announcer)))
}

impl Announcer {
    /// Opens a packet socket on the interface; needs CAP_NET_RAW.
    pub fn new(index: u32, ip: IpAddr) -> io::Result<Announcer> {
        let link = link_of(index)?;
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        // Set the protocol only when binding: changing it later costs an RCU grace period, about 10 ms.
        let socket = socket(AddressFamily::Packet, SockType::Raw, flags, None)?;
        let announcer = Announcer {
            socket,
            index,
            link,
            mac: mac_of(link)?,
            ip,
        };
        SockRef::from(&announcer.socket).attach_filter(&filter(ip))?;
        let kind = if ip.is_ipv4() { ETH_ARP } else { ETH_IPV6 };
        bind(
            announcer.socket.as_raw_fd(),
            &link_address(index, kind, BROADCAST),
        )?;
        Ok(announcer)
    }

    /// Re-reads the link state. Returns true if a new MAC address or restored carrier requires an announcement.
    pub fn refresh_link(&mut self) -> io::Result<bool> {
        let before = std::mem::replace(&mut self.link, link_of(self.index)?);
        self.mac = mac_of(self.link)?;
        Ok(self.link != before && self.link.carrier)
    }

    fn send(&self, frame: &[u8], to: [u8; 6], kind: u16) -> io::Result<()> {
        sendto(
            self.socket.as_raw_fd(),
            frame,
            &link_address(self.index, kind, to),
            MsgFlags::empty(),
        )?;
        Ok(())
    }

    /// Sends a gratuitous ARP or an unsolicited neighbour advertisement.
    pub fn announce(&mut self) -> io::Result<()> {
        self.mac = mac_of(link_of(self.index)?)?;
        match self.ip {
            IpAddr::V4(ip) => {
                // Send both a request and a reply, because some stacks honour only one of them.
                self.send(&arp(1, self.mac, ip, [0; 6], ip), BROADCAST, ETH_ARP)?;
                self.send(&arp(2, self.mac, ip, BROADCAST, ip), BROADCAST, ETH_ARP)
            }
            IpAddr::V6(ip) => {
                let to = [0x33, 0x33, 0, 0, 0, 1];
                self.send(
                    &advertisement(self.mac, ip, is_router(self.index)),
                    to,
                    ETH_IPV6,
                )
            }
        }
    }

    /// Sends an ARP probe or a neighbour solicitation, neither of which claims the address.
    pub fn probe(&self) -> io::Result<()> {
        match self.ip {
            IpAddr::V4(ip) => self.send(
                &arp(1, self.mac, Ipv4Addr::UNSPECIFIED, [0; 6], ip),
                BROADCAST,
                ETH_ARP,
            ),
            IpAddr::V6(ip) => {
                let o = ip.octets();
                self.send(
                    &solicitation(self.mac, ip),
                    [0x33, 0x33, 0xff, o[13], o[14], o[15]],
                    ETH_IPV6,
                )
            }
        }
    }

    /// Drains the socket and returns the last other host that claimed the address, if any.
    pub fn read_conflict(&self) -> Option<ConflictingHost> {
        let mut frame = [0; 1514];
        let mut conflict = None;
        while let Ok(length) = recv(self.socket.as_raw_fd(), &mut frame, MsgFlags::empty()) {
            let other = claimant(&frame[..length], self.ip)
                .filter(|mac| *mac != self.mac && !is_local_mac(*mac));
            conflict = other.map(|mac| ConflictingHost { mac }).or(conflict);
        }
        conflict
    }
}

impl AsFd for Announcer {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// Builds a filter for frames that may claim `ip`, so that other traffic causes no wake-ups.
fn filter(ip: IpAddr) -> Vec<SockFilter> {
    let wanted: Vec<(u16, u32, u32)> = match ip {
        IpAddr::V4(ip) => vec![(HALF, 12, ETH_ARP.into()), (WORD, 28, ip.to_bits())],
        IpAddr::V6(ip) => {
            let target = (0..4_u8).map(|n| {
                (
                    WORD,
                    62 + 4 * u32::from(n),
                    (ip.to_bits() >> (96 - 32 * n)) as u32,
                )
            });
            [(HALF, 12, ETH_IPV6.into()), (BYTE, 20, 58), (BYTE, 54, 136)]
                .into_iter()
                .chain(target)
                .collect()
        }
    };
    match_all(&wanted)
}

/// Returns the primary name of an interface.
pub(crate) fn name_of(index: u32) -> io::Result<String> {
    let name = nix::net::if_::if_indextoname(index)?;
    name.into_string()
        .map_err(|_| io::ErrorKind::InvalidData.into())
}

fn link_of(index: u32) -> io::Result<Link> {
    Link::query(&name_of(index)?)
}

fn mac_of(link: Link) -> io::Result<[u8; 6]> {
    let none = || {
        io::Error::new(
            io::ErrorKind::AddrNotAvailable,
            "the interface has no Ethernet address",
        )
    };
    link.mac.ok_or_else(none)
}

/// Returns whether `mac` is local. The kernel answers ARP on every interface attached to the same network.
fn is_local_mac(mac: [u8; 6]) -> bool {
    let own = |known: nix::ifaddrs::InterfaceAddress| known.address?.as_link_addr()?.addr();
    nix::ifaddrs::getifaddrs().is_ok_and(|all| all.filter_map(own).any(|known| known == mac))
}

/// Returns whether IPv6 forwarding is enabled, in which case the kernel advertises itself as a router.
fn is_router(index: u32) -> bool {
    let sysctl = name_of(index).map(|name| format!("/proc/sys/net/ipv6/conf/{name}/forwarding"));
    sysctl
        .and_then(std::fs::read)
        .is_ok_and(|set| set != b"0\n")
}

/// Builds a link-layer socket address. `nix` has no constructor, so `struct sockaddr_ll` is laid out here.
pub(crate) fn link_address(index: u32, protocol: u16, to: [u8; 6]) -> LinkAddr {
    let mut raw = [0_u8; 20];
    raw[0..2].copy_from_slice(&(AddressFamily::Packet as u16).to_ne_bytes());
    raw[2..4].copy_from_slice(&protocol.to_be_bytes());
    raw[4..8].copy_from_slice(&index.to_ne_bytes());
    raw[11] = 6;
    raw[12..18].copy_from_slice(&to);
    // SAFETY: `raw` is exactly a `struct sockaddr_ll` (packet(7)); it is read for the length that is given.
    #[allow(unsafe_code)]
    unsafe { LinkAddr::from_raw(raw.as_ptr().cast(), Some(20)) }.expect("a complete address")
}

fn arp(
    operation: u8,
    mac: [u8; 6],
    sender: Ipv4Addr,
    target_mac: [u8; 6],
    target: Ipv4Addr,
) -> Vec<u8> {
    let mut frame = [BROADCAST.as_slice(), &mac, &ETH_ARP.to_be_bytes()].concat();
    frame.extend([0, 1, 8, 0, 6, 4, 0, operation]);
    frame.extend(mac);
    frame.extend(sender.octets());
    frame.extend(target_mac);
    frame.extend(target.octets());
    frame
}

/// Computes the Internet checksum of `message` and its pseudo-header (RFC 1071).
pub(crate) fn checksum(from: IpAddr, to: IpAddr, protocol: u8, message: &[u8]) -> [u8; 2] {
    let words = |bytes: &[u8]| -> u32 {
        bytes
            .chunks(2)
            .map(|pair| u32::from(u16::from_be_bytes([pair[0], *pair.get(1).unwrap_or(&0)])))
            .sum()
    };
    let ip = |ip| match ip {
        IpAddr::V4(ip) => words(&ip.octets()),
        IpAddr::V6(ip) => words(&ip.octets()),
    };
    let length = u32::try_from(message.len()).expect("short");
    let mut sum = ip(from) + ip(to) + length + u32::from(protocol) + words(message);
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    (!u16::try_from(sum).expect("folded")).to_be_bytes()
}

fn ipv6(mac: [u8; 6], to_mac: [u8; 6], from: Ipv6Addr, to: Ipv6Addr, icmp: &mut [u8]) -> Vec<u8> {
    let length = u16::try_from(icmp.len()).expect("short");
    let check = checksum(from.into(), to.into(), 58, icmp);
    icmp[2..4].copy_from_slice(&check);
    let mut frame = [
        to_mac.as_slice(),
        &mac,
        &ETH_IPV6.to_be_bytes(),
        &[0x60, 0, 0, 0],
    ]
    .concat();
    frame.extend(length.to_be_bytes());
    frame.extend([58, 255]);
    frame.extend(from.octets());
    frame.extend(to.octets());
    frame.extend_from_slice(icmp);
    frame
}

/// Builds an unsolicited neighbour advertisement with the override flag. Without the router flag, neighbours remove the
/// sender from their default router list (RFC 4861, 7.2.5).
fn advertisement(mac: [u8; 6], ip: Ipv6Addr, is_router: bool) -> Vec<u8> {
    let flags = if is_router {
        ROUTER | OVERRIDE
    } else {
        OVERRIDE
    };
    let mut icmp = vec![136, 0, 0, 0, flags, 0, 0, 0];
    icmp.extend(ip.octets());
    icmp.extend([2, 1]);
    icmp.extend(mac);
    let all = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
    ipv6(mac, [0x33, 0x33, 0, 0, 0, 1], ip, all, &mut icmp)
}

/// Builds a neighbour solicitation for duplicate address detection (RFC 4862).
fn solicitation(mac: [u8; 6], ip: Ipv6Addr) -> Vec<u8> {
    let mut icmp = vec![135, 0, 0, 0, 0, 0, 0, 0];
    icmp.extend(ip.octets());
    let o = ip.octets();
    let low = u16::from(o[13]);
    let to = Ipv6Addr::new(
        0xff02,
        0,
        0,
        0,
        0,
        1,
        0xff00 | low,
        u16::from_be_bytes([o[14], o[15]]),
    );
    ipv6(
        mac,
        [0x33, 0x33, 0xff, o[13], o[14], o[15]],
        Ipv6Addr::UNSPECIFIED,
        to,
        &mut icmp,
    )
}

/// Returns the sender's MAC address if `frame` claims `ip`.
fn claimant(frame: &[u8], ip: IpAddr) -> Option<[u8; 6]> {
    let kind = u16::from_be_bytes(frame.get(12..14)?.try_into().ok()?);
    let source: [u8; 6] = frame.get(6..12)?.try_into().ok()?;
    match ip {
        IpAddr::V4(ip) if kind == ETH_ARP => {
            let sender: [u8; 4] = frame.get(28..32)?.try_into().ok()?;
            (sender == ip.octets()).then_some(frame.get(22..28)?.try_into().ok()?)
        }
        IpAddr::V6(ip) if kind == ETH_IPV6 => {
            let advertised = frame.get(20) == Some(&58) && frame.get(54) == Some(&136);
            (advertised && frame.get(62..78) == Some(&ip.octets())).then_some(source)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAC: [u8; 6] = [2, 0, 0, 0, 0, 7];

    #[test]
    fn a_gratuitous_arp_is_a_claim_and_a_probe_is_not() {
        let ip = Ipv4Addr::new(192, 0, 2, 10);
        assert_eq!(claimant(&arp(1, MAC, ip, [0; 6], ip), ip.into()), Some(MAC));
        assert_eq!(
            claimant(&arp(1, MAC, Ipv4Addr::UNSPECIFIED, [0; 6], ip), ip.into()),
            None
        );
        assert_eq!(
            claimant(&arp(1, MAC, ip, [0; 6], ip)[..20], ip.into()),
            None
        );
        assert_eq!(arp(1, MAC, ip, [0; 6], ip).len(), 42);
    }

    #[test]
    fn an_advertisement_is_a_claim_with_a_valid_checksum() {
        let ip: Ipv6Addr = "2001:db8::10".parse().unwrap();
        let frame = advertisement(MAC, ip, false);
        assert_eq!(claimant(&frame, ip.into()), Some(MAC));
        assert_eq!(claimant(&solicitation(MAC, ip), ip.into()), None);
        // The sum over pseudo header and message, checksum included, is all ones (RFC 1071).
        let words = |bytes: &[u8]| -> u32 {
            bytes
                .chunks(2)
                .map(|p| u32::from(u16::from_be_bytes([p[0], p[1]])))
                .sum()
        };
        let mut sum = words(&frame[22..]) + 32 + 58;
        while sum > 0xffff {
            sum = (sum & 0xffff) + (sum >> 16);
        }
        assert_eq!(sum, 0xffff);
    }

    /// Uses a veth pair in a private network namespace.
    #[test]
    fn announcements_carry_the_current_mac_and_router_flag() {
        if nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).is_err() {
            return assert!(!nix::unistd::geteuid().is_root());
        }
        let run = |words: &str| {
            assert!(
                std::process::Command::new("ip")
                    .args(words.split(' '))
                    .status()
                    .unwrap()
                    .success(),
                "ip {words}"
            );
        };
        run("link add one type veth peer name other");
        run("link set other up");
        run("link set one address 02:00:00:00:00:01 up");
        let index = |name: &str| crate::interface_index(name).unwrap();
        let ip = "2001:db8::9".parse().unwrap();
        let (mut here, there) = (
            Announcer::new(index("one"), ip).unwrap(),
            Announcer::new(index("other"), ip).unwrap(),
        );
        let last_seen = || {
            let mut frame = [0; 100];
            wait_for_frame(&there);
            let length = recv(there.socket.as_raw_fd(), &mut frame, MsgFlags::empty()).unwrap();
            (claimant(&frame[..length], ip).unwrap()[5], frame[58])
        };
        wait_for_carrier(&mut here, true);
        here.announce().unwrap();
        assert_eq!(last_seen(), (1, OVERRIDE));
        assert!(!here.refresh_link().unwrap());
        std::fs::write("/proc/sys/net/ipv6/conf/one/forwarding", "1\n").unwrap();
        run("link set one address 02:00:00:00:00:02");
        here.announce().unwrap();
        assert!(here.refresh_link().unwrap());
        assert_eq!(last_seen(), (2, ROUTER | OVERRIDE));
        here.probe().unwrap();
        std::thread::sleep(std::time::Duration::from_millis(50));
        assert_eq!(here.read_conflict(), None, "the address is unused");
        run("addr add 2001:db8::9/64 dev other nodad");
        wait_for_frame(&here);
        assert_eq!(
            here.read_conflict(),
            None,
            "an interface of this machine has it"
        );
        run("link set other down");
        assert!(
            !wait_for_carrier(&mut here, false),
            "losing carrier needs no announcement"
        );
        run("link set other up");
        assert!(wait_for_carrier(&mut here, true));
        run("link del one");
        assert!(here.refresh_link().is_err());
    }

    /// Waits for the given carrier state and returns whether an announcement became necessary.
    fn wait_for_carrier(announcer: &mut Announcer, there: bool) -> bool {
        let began = std::time::Instant::now();
        let mut moved = false;
        while announcer.link.carrier != there {
            assert!(began.elapsed().as_secs() < 10);
            std::thread::sleep(std::time::Duration::from_millis(5));
            moved |= announcer.refresh_link().unwrap();
        }
        moved
    }

    /// Probes until a frame arrives. The kernel joins the multicast group of a new address after a short delay.
    fn wait_for_frame(announcer: &Announcer) {
        let began = std::time::Instant::now();
        let mut ready = [nix::poll::PollFd::new(
            announcer.as_fd(),
            nix::poll::PollFlags::POLLIN,
        )];
        while nix::poll::poll(&mut ready, 100_u16).unwrap() == 0 {
            assert!(began.elapsed().as_secs() < 10);
            announcer.probe().unwrap();
        }
    }
}
