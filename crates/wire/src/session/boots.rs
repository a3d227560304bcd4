//! Binds each session to one boot of the peer, so that a second machine with the same key is refused (M1).

use super::{Endpoint, Peer};
use hotspare_core::machines::{Boot, Duplicate, Source, Standing};
use hotspare_core::{NodeId, time::nanos};
use std::time::Duration;

/// The reply timeout is one step of the shortest lease.
const STEPS_PER_LEASE: u32 = 12;

/// Parses the boot that follows the session index in a handshake payload.
pub(super) fn parse(now: Duration, bytes: &[u8]) -> Option<Boot> {
    let (id, rest) = bytes.split_first_chunk()?;
    let uptime = Duration::from_nanos(u64::from_be_bytes(*rest.first_chunk()?));
    Some(Boot { id: u64::from_be_bytes(*id), started: now.saturating_sub(uptime) })
}

impl Peer {
    /// Records an authenticated packet, or returns `None` if it must be dropped.
    pub(super) fn admit(&mut self, now: Duration, boot: Option<Boot>, source: Source, step: Duration) -> Option<()> {
        self.standing = self.machines.admit(now, boot, source, step * STEPS_PER_LEASE);
        (self.standing != Standing::Refused).then(|| {
            self.last_seen = Some(now);
            self.unanswered_since = None;
        })
    }
}

impl Endpoint {
    /// Sets the boot that this endpoint names in its handshakes.
    pub fn set_boot(&mut self, boot: Boot) {
        self.boot = Some(boot);
    }

    /// Encodes the session index and the boot for a handshake payload.
    pub(super) fn introduce(&self, now: Duration, index: u32) -> Vec<u8> {
        let boot = self.boot.iter().flat_map(|boot| [boot.id, nanos(now.saturating_sub(boot.started))]);
        index.to_be_bytes().into_iter().chain(boot.flat_map(u64::to_be_bytes)).collect()
    }

    /// Returns the standing of the machine that sent the latest packet of `node`.
    #[must_use]
    pub fn standing(&self, node: NodeId) -> Standing {
        self.peers.get(&node).map_or(Standing::Refused, |peer| peer.standing)
    }

    /// Returns the nodes whose key a second machine is using.
    pub fn duplicates(&self, now: Duration) -> impl Iterator<Item = (NodeId, Duplicate)> {
        self.peers.iter().filter_map(move |(node, peer)| Some((*node, peer.machines.duplicate(now)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{A, B, exchange, ms, pair};
    use super::*;

    #[test]
    fn a_copy_does_not_take_over_the_session() {
        let (mut original, mut peer) = pair(); // The peer names no boot, like an older release.
        let (mut copy, _) = pair();
        original.set_boot(Boot { id: 1, started: ms(0) });
        copy.set_boot(Boot { id: 2, started: ms(500) });
        for second in 1..9 {
            let now = ms(second * 1000);
            assert_eq!(exchange(now, &mut original, &mut peer, B, b"original", &mut Vec::new()), [b"original"]);
            let from_copy = exchange(now, &mut copy, &mut peer, B, b"copy", &mut Vec::new());
            assert!(second == 1 || from_copy.is_empty());
        }
        assert_eq!(exchange(ms(8000), &mut peer, &mut original, A, b"reply", &mut Vec::new()), [b"reply"]);
        assert_eq!(peer.duplicates(ms(8000)).map(|(node, _)| node).collect::<Vec<_>>(), [A]);
    }
}
