//! Observes the listening sockets and data directories of a running group.

use hotspare_config::Group;
use hotspare_local_node::slice;
use hotspare_os::procfs::Socket;
use hotspare_remote_protocol::footprint::Activity;
use hotspare_volume_steps::service::{is_named_after, subdirectories};
use std::io;
use std::net::SocketAddr;
use std::path::Path;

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
    let open = super::databases::sockets(descriptors);
    let is_listener = |it: &Socket| {
        let is_open = it.inode.try_into().is_ok_and(|it| open.contains(&it));
        is_open && !it.has_peer && !EPHEMERAL_PORTS.contains(&it.local.port())
    };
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
        let sockets = text.lines().filter_map(Socket::parse).filter(is_listener);
        found.extend(sockets.map(|it| Listener {
            protocol,
            address: (it.local.ip().to_canonical(), it.local.port()).into(),
        }));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_name_must_be_a_whole_word() {
        assert!(is_named_after(
            "/data/rabbit@mq-1-plugins",
            "mq-1.example.org"
        ));
        assert!(!is_named_after("/mq-1/rabbit@mq-10", "mq-1"));
    }
}
