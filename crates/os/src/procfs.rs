//! Reads the state of processes and sockets from proc(5).

use crate::files;
use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// Returns a field of a file such as proc_pid_status(5). A missing one is empty.
#[must_use]
pub fn field<'a>(text: &'a str, name: &str) -> &'a str {
    let mut lines = text.lines();
    let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_default().trim()
}

/// Returns a field of the status of a process, which is empty once it has exited.
pub fn status(pid: impl Display, name: &str) -> String {
    field(&files::read_or_empty(format!("/proc/{pid}/status")), name).into()
}

pub fn real_uid(pid: impl Display) -> Option<u32> {
    status(pid, "Uid").split('\t').next()?.parse().ok()
}

/// Returns the field of proc_pid_stat(5) with this number. The name, which is the second, can contain spaces.
pub fn stat(pid: impl Display, number: usize) -> Option<u64> {
    let text = files::read_or_empty(format!("/proc/{pid}/stat"));
    let mut fields = text.rsplit_once(") ")?.1.split(' ');
    fields.nth(number - 3)?.parse().ok()
}

/// Returns when a process has started, on the boot clock. USER_HZ is 100 wherever systemd runs.
pub fn start_time(pid: impl Display) -> Option<Duration> {
    Some(Duration::from_millis(stat(pid, 22)?.checked_mul(10)?))
}

/// A line of /proc/net/tcp or a similar table.
#[derive(Debug, PartialEq, Eq)]
pub struct Socket {
    pub local: SocketAddr,
    pub has_peer: bool,
    pub is_established: bool,
    /// Zero for a connection that has not been accepted.
    pub inode: u64,
}

impl Socket {
    #[must_use]
    pub fn parse(line: &str) -> Option<Socket> {
        let fields = Vec::from_iter(line.split_whitespace());
        let [_, local, remote, state, _, _, _, _, _, inode, ..] = fields[..] else {
            return None;
        };
        let (address, port) = local.split_once(':')?;
        let word = |at: usize| u32::from_str_radix(address.get(at..at + 8)?, 16).ok();
        let words = (0..).step_by(8).map_while(word);
        let bytes = Vec::from_iter(words.flat_map(u32::to_ne_bytes));
        let ip = match <[u8; 4]>::try_from(bytes) {
            Ok(bytes) => IpAddr::from(bytes),
            Err(bytes) => <[u8; 16]>::try_from(bytes).ok()?.into(),
        };
        Some(Socket {
            local: (ip, u16::from_str_radix(port, 16).ok()?).into(),
            has_peer: !remote.ends_with(":0000"),
            is_established: state == "01",
            inode: inode.parse().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_counts_with_its_real_uid() {
        assert_eq!(real_uid("self"), Some(rustix::process::getuid().as_raw()));
        assert_eq!(real_uid(0), None);
        assert_eq!(stat("self", 4), status("self", "PPid").parse().ok());
    }

    #[test]
    fn a_socket_without_a_remote_port_has_no_peer() {
        let address = u32::from_ne_bytes([192, 0, 2, 100]);
        let parse = |peer| {
            let line = format!("0: {address:08X}:0043 00000000:{peer} 07 0:0 0:0 0 0 0 4711 2");
            Socket::parse(&line).unwrap()
        };
        let expected = Socket {
            local: ([192, 0, 2, 100], 67).into(),
            has_peer: false,
            is_established: false,
            inode: 4711,
        };
        assert_eq!(parse("0000"), expected);
        assert!(parse("0035").has_peer);
    }
}
