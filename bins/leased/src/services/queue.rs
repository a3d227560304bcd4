//! Decides from successive samples of a port whether its server makes progress.

use hotspare_address::queues::Connection;
use std::collections::{BTreeMap, BTreeSet};

/// The clients of one port at one time.
#[derive(Clone, Debug, Default)]
pub struct Queue {
    /// The number of waiting connections, or of unread bytes.
    pub length: usize,
    /// The waiting connections. One that its client has reset is missing here, but still counts in the length.
    pub waiting: BTreeSet<u64>,
    pub accepted: BTreeMap<u64, Connection>,
}

impl Queue {
    /// Adds the clients of all listeners in a /proc/PID/net/tcp, which has no byte counts.
    pub fn add_table(&mut self, table: &str) {
        let sockets = Vec::from_iter(table.lines().filter_map(hotspare_os::procfs::Socket::parse));
        let listeners = sockets.iter().filter(|it| !it.has_peer);
        let ports = BTreeSet::from_iter(listeners.map(|it| it.local.port()));
        for socket in sockets {
            match socket.inode {
                _ if !socket.is_established || !ports.contains(&socket.local.port()) => {}
                0 => self.length += 1,
                inode => _ = self.accepted.insert(inode, Connection::default()),
            }
        }
    }

    /// Returns whether the server has taken anything from the queue since `earlier`.
    pub fn has_advanced(&self, earlier: &Self) -> bool {
        let arrivals = self.waiting.difference(&earlier.waiting).count();
        let was_replaced =
            !earlier.waiting.is_subset(&self.waiting) && self.length < earlier.length + arrivals;
        // With `SO_REUSEPORT`, other workers accept new clients while those of a hung one keep waiting.
        let is_overtaken = !earlier.waiting.is_empty() && earlier.waiting.is_subset(&self.waiting);
        self.length < earlier.length || was_replaced || self.has_accepted(earlier) && !is_overtaken
    }

    pub fn has_accepted(&self, earlier: &Self) -> bool {
        self.accepted
            .keys()
            .any(|id| !earlier.accepted.contains_key(id))
    }

    /// Returns whether the `bytes` have grown on a connection that the server had already accepted.
    pub fn has_transferred(&self, earlier: &Self, bytes: fn(&Connection) -> u64) -> bool {
        self.accepted.iter().any(|(id, now)| {
            earlier
                .accepted
                .get(id)
                .is_some_and(|before| bytes(now) > bytes(before))
        })
    }

    /// Returns whether the server may be working. A client can close its side after a request, which counts one byte.
    pub fn has_client(&self) -> bool {
        self.accepted
            .values()
            .any(|it| !it.is_closed || it.read > 1)
    }

    /// Lists the accepted connections that their clients keep open.
    pub fn open(&self) -> impl Iterator<Item = u64> {
        self.accepted
            .iter()
            .filter_map(|(id, it)| (!it.is_closed).then_some(*id))
    }
}
