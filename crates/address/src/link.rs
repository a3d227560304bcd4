//! The current state of an interface (netdevice(7)). Both the carrier and a bond's MAC address can change.

use nix::errno::Errno;
use nix::libc::{self, c_char};
use socket2::{Domain, Socket, Type};
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

/// The MAC address and carrier state of an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// The MAC address, if this is an Ethernet interface.
    pub mac: Option<[u8; 6]>,
    /// Whether the interface is up and has carrier. A bridge without ports only needs to be up.
    pub carrier: bool,
}

impl Link {
    /// Queries an interface by its name or an alternative name.
    pub fn query(interface: &str) -> io::Result<Link> {
        let interface = &crate::netlink::kernel_name(interface);
        let flags = ioctl(interface, libc::SIOCGIFFLAGS)?;
        let address = ioctl(interface, libc::SIOCGIFHWADDR)?;
        // SAFETY: each ioctl has initialised the union member that is read here.
        #[allow(unsafe_code)]
        let (flags, address) = unsafe { (flags.ifr_ifru.ifru_flags, address.ifr_ifru.ifru_hwaddr) };
        let mut mac = [0; 6];
        mac.iter_mut()
            .zip(address.sa_data)
            .for_each(|(byte, character)| *byte = character.to_ne_bytes()[0]);
        let is_ethernet = [libc::ARPHRD_ETHER, libc::ARPHRD_LOOPBACK].contains(&address.sa_family);
        let (up, running) = (libc::IFF_UP, libc::IFF_RUNNING);
        let has = |flag: i32| i32::from(flags) & flag != 0;
        Ok(Link {
            mac: is_ethernet.then_some(mac),
            carrier: has(up) && (has(running) || has_no_ports(interface)),
        })
    }
}

/// Returns the MTU of an interface. It avoids /sys, which in a container may show another network namespace.
#[must_use]
pub fn mtu(interface: &str) -> Option<u32> {
    let reply = ioctl(interface, libc::SIOCGIFMTU).ok()?;
    // SAFETY: the ioctl has initialised this union member.
    #[allow(unsafe_code)]
    unsafe { reply.ifr_ifru.ifru_mtu }.try_into().ok()
}

fn ioctl(interface: &str, operation: libc::Ioctl) -> io::Result<libc::ifreq> {
    // SAFETY: `ifreq` is plain data, and all zeros is a valid value.
    #[allow(unsafe_code)]
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    if interface.len() >= request.ifr_name.len() {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    for (character, byte) in request.ifr_name.iter_mut().zip(interface.bytes()) {
        *character = c_char::from_ne_bytes([byte]);
    }

    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
    // SAFETY: these ioctls take a writable `struct ifreq` with a NUL-terminated name.
    #[allow(unsafe_code)]
    Errno::result(unsafe { libc::ioctl(socket.as_raw_fd(), operation as _, &raw mut request) })?;
    Ok(request)
}

/// Returns whether the interface is an empty bridge, such as one for local guests that have not started.
fn has_no_ports(interface: &str) -> bool {
    let ports = std::fs::read_dir(Path::new("/sys/class/net").join(interface).join("brif"));
    ports.is_ok_and(|mut ports| ports.next().is_none())
}
