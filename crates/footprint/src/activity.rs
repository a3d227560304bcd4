//! Observes the listening sockets and data directories of a running group.

use hotspare_config::Group;
use hotspare_node::slice;
use hotspare_protocol::footprint::Activity;
use hotspare_volume_steps::service::{is_named_after, subdirectories};
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

/// The kernel's default range for ports that it chooses at random.
const EPHEMERAL_PORTS: std::ops::Range<u16> = 32768..61000;

pub fn observe(group: &Group) -> io::Result<Activity> {
    if !hotspare_ipc::health::runs_here(&group.name) {
        return Err(io::Error::other(format!(
            "group {} does not run here",
            group.name
        )));
    }

    let mut activity = Activity::default();
    for Listener { protocol, address } in listeners(&slice::descriptors(&group.name))? {
        let ip = address.ip();
        let is_common = ip.is_unspecified()
            || ip.is_loopback()
            || group.addresses.iter().any(|it| it.net.ip() == ip);
        let host = if is_common {
            ip.to_string()
        } else {
            "the node's own address".into()
        };
        activity
            .listeners
            .insert(format!("{protocol} port {} of {host}", address.port()));
    }

    for top in group.mounts().map(|mount| &mount.mount_point) {
        let is_compared = |path: &String| {
            Path::new(path).parent() == Some(Path::new(top))
                || group
                    .candidates
                    .iter()
                    .chain(&group.hostname)
                    .any(|host| is_named_after(path, host))
        };
        activity
            .directories
            .extend(subdirectories(top)?.into_iter().filter(is_compared));
    }
    Ok(activity)
}

pub struct Listener {
    pub protocol: &'static str,
    pub address: SocketAddr,
}

/// Returns the listening sockets among `descriptors`.
pub fn listeners(descriptors: &[slice::Descriptor]) -> io::Result<Vec<Listener>> {
    let open: BTreeSet<&PathBuf> = descriptors.iter().map(|it| &it.target).collect();
    let mut found = Vec::new();
    for (table, protocol) in [
        ("tcp", "TCP"),
        ("tcp6", "TCP"),
        ("udp", "UDP"),
        ("udp6", "UDP"),
    ] {
        let text =
            hotspare_os::files::if_exists(std::fs::read_to_string(format!("/proc/net/{table}")))?
                .unwrap_or_default();
        let sockets = text
            .lines()
            .filter_map(parse_listener)
            .filter(|(socket, ..)| open.contains(socket));
        found.extend(sockets.map(|(_, ip, port)| Listener {
            protocol,
            address: (ip, port).into(),
        }));
    }
    Ok(found)
}

/// Returns the link target, address and port of a socket in /proc/net that has a fixed port and no peer.
fn parse_listener(line: &str) -> Option<(PathBuf, IpAddr, u16)> {
    let [_, local, remote, _, _, _, _, _, _, inode, ..] =
        line.split_whitespace().collect::<Vec<_>>()[..]
    else {
        return None;
    };
    let (address, port) = local
        .split_once(':')
        .filter(|_| remote.ends_with(":0000"))?;
    let port = u16::from_str_radix(port, 16)
        .ok()
        .filter(|port| !EPHEMERAL_PORTS.contains(port))?;

    let word = |at: usize| {
        Some(
            u32::from_str_radix(address.get(at..at + 8)?, 16)
                .ok()?
                .to_ne_bytes(),
        )
    };
    let bytes: Vec<u8> = (0..).step_by(8).map_while(word).flatten().collect();
    let ip = <[u8; 16]>::try_from(bytes)
        .map(IpAddr::from)
        .ok()
        .or(word(0).map(IpAddr::from))?;
    Some((format!("socket:[{inode}]").into(), ip.to_canonical(), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_and_random_ports_are_not_listeners() {
        let address = u32::from_ne_bytes([192, 0, 2, 100]);
        let parse = |port, peer| {
            parse_listener(&format!(
                "0: {address:08X}:{port} 00000000:{peer} 07 0:0 0:0 0 0 0 4711 2"
            ))
        };
        assert_eq!(
            parse("0043", "0000"),
            Some(("socket:[4711]".into(), [192, 0, 2, 100].into(), 67))
        );
        assert_eq!(parse("0043", "0035"), None);
        assert_eq!(parse("9000", "0000"), None);
    }

    #[test]
    fn a_host_name_must_be_a_whole_word() {
        assert!(is_named_after(
            "/data/rabbit@mq-1-plugins",
            "mq-1.example.org"
        ));
        assert!(!is_named_after("/mq-1/rabbit@mq-10", "mq-1"));
    }
}
