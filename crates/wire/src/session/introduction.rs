//! What a peer reports about itself in a handshake: its boot, so that a second machine with the same key is refused
//! (M1), and its version.

use super::{Endpoint, Peer};
use crate::Release;
use hotspare_core::machines::{Boot, Duplicate, Source, Standing};
use hotspare_core::{NodeId, time::nanos};
use std::time::Duration;

/// The reply timeout is one step of the shortest lease.
const STEPS_PER_LEASE: u32 = 12;
/// How long a peer's version is reported after its latest packet. It may have been upgraded since.
const RELEASE_LIFETIME: Duration = Duration::from_secs(30);
/// The feature bit for [`crate::bulk`].
const READS_BULK: u8 = 1;
/// The feature bit for [`crate::FrameBody::Leave`].
const READS_LEAVE: u8 = 2;

/// The part of a handshake payload that follows the session index. Releases up to 0.3.0 omit it.
#[derive(Clone, Copy, Default)]
pub(super) struct Introduction {
    boot: Option<Boot>,
    pub release: Option<Release>,
    pub reads_bulk: bool,
    reads_leave: bool,
}

impl Introduction {
    pub fn parse(now: Duration, bytes: &[u8]) -> Introduction {
        Introduction {
            boot: parse_boot(now, bytes),
            release: bytes.get(16..).and_then(Release::parse),
            reads_bulk: bytes.get(22).is_some_and(|bits| bits & READS_BULK != 0),
            reads_leave: bytes.get(22).is_some_and(|bits| bits & READS_LEAVE != 0),
        }
    }
}

fn parse_boot(now: Duration, bytes: &[u8]) -> Option<Boot> {
    let (id, rest) = bytes.split_first_chunk()?;
    let uptime = Duration::from_nanos(u64::from_be_bytes(*rest.first_chunk()?));
    Some(Boot {
        id: u64::from_be_bytes(*id),
        started: now.saturating_sub(uptime),
    })
}

impl Peer {
    /// Records an authenticated packet, or returns `None` if it must be dropped.
    pub(super) fn admit(
        &mut self,
        now: Duration,
        sender: Introduction,
        source: Source,
        step: Duration,
    ) -> Option<()> {
        self.standing = self
            .machines
            .admit(now, sender.boot, source, step * STEPS_PER_LEASE);
        (self.standing != Standing::Refused).then(|| {
            self.last_seen = Some(now);
            self.unanswered_since = None;
            self.release = sender.release;
            self.reads_leave = sender.reads_leave;
            self.boot = sender.boot.map(|boot| boot.id);
        })
    }
}

impl Endpoint {
    /// Sets the boot that this endpoint names in its handshakes.
    pub fn set_boot(&mut self, boot: Boot) {
        self.boot = Some(boot);
    }

    /// Encodes the session index and the [`Introduction`] for a handshake payload.
    pub(super) fn introduce(&self, now: Duration, index: u32) -> Vec<u8> {
        let boot = self
            .boot
            .iter()
            .flat_map(|boot| [boot.id, nanos(now.saturating_sub(boot.started))]);
        let release = self.boot.iter().flat_map(|_| Release::CURRENT.to_bytes());
        index
            .to_be_bytes()
            .into_iter()
            .chain(boot.flat_map(u64::to_be_bytes))
            .chain(release)
            .chain(self.boot.map(|_| READS_BULK | READS_LEAVE))
            .collect()
    }

    /// Returns the version of each peer that has sent a packet recently. It is `None` for releases up to 0.3.0.
    pub fn releases(&self, now: Duration) -> impl Iterator<Item = (NodeId, Option<Release>)> {
        let recent = self
            .peers
            .iter()
            .filter(move |(_, it)| it.last_seen.is_some_and(|at| now < at + RELEASE_LIFETIME));
        recent.map(|(node, peer)| (*node, peer.release))
    }

    /// Returns whether `node` can decode a request to shut down. Releases up to 0.6.0 cannot.
    #[must_use]
    pub fn reads_leave(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.reads_leave)
    }

    /// Returns whether `node` obeys the mark of a pin (P14).
    #[must_use]
    pub fn reads_pin_marks(&self, node: NodeId) -> bool {
        let release = self.peers.get(&node).and_then(|peer| peer.release);
        release.is_some_and(|release| release >= Release([0, 6, 0]))
    }

    /// Returns the standing of the machine that sent the latest packet of `node`.
    #[must_use]
    pub fn standing(&self, node: NodeId) -> Standing {
        self.peers
            .get(&node)
            .map_or(Standing::Refused, |peer| peer.standing)
    }

    /// Returns the ID of the boot that sent the latest admitted packet of `node`. Releases up to 0.3.0 name none.
    #[must_use]
    pub fn boot_of(&self, node: NodeId) -> Option<u64> {
        self.peers.get(&node)?.boot
    }

    /// Returns the nodes whose key a second machine is using.
    pub fn duplicates(&self, now: Duration) -> impl Iterator<Item = (NodeId, Duplicate)> {
        self.peers
            .iter()
            .filter_map(move |(node, peer)| Some((*node, peer.machines.duplicate(now)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{A, B, exchange, ms, pair};
    use super::*;

    #[test]
    fn each_side_learns_the_version_and_notices_an_upgrade() {
        let releases = |endpoint: &Endpoint, now| endpoint.releases(ms(now)).collect::<Vec<_>>();
        let (mut current, mut older) = pair();
        current.set_boot(Boot {
            id: 1,
            started: ms(0),
        });
        assert_eq!(releases(&current, 0), []);
        exchange(
            ms(1000),
            &mut current,
            &mut older,
            B,
            b"request",
            &mut Vec::new(),
        );
        assert_eq!(releases(&current, 1000), [(B, None)]);
        assert_eq!(releases(&older, 1000), [(A, Some(Release::CURRENT))]);
        assert_eq!((current.boot_of(B), older.boot_of(A)), (None, Some(1)));

        let (_, mut upgraded) = pair();
        upgraded.set_boot(Boot {
            id: 2,
            started: ms(0),
        });
        exchange(
            ms(2000),
            &mut upgraded,
            &mut current,
            A,
            b"request",
            &mut Vec::new(),
        );
        assert_eq!(releases(&current, 2000), [(B, Some(Release::CURRENT))]);
        assert_eq!(releases(&upgraded, 2000), [(A, Some(Release::CURRENT))]);
        assert_eq!(current.boot_of(B), Some(2));
        assert_eq!(releases(&current, 32_000), []);
    }

    #[test]
    fn a_copy_does_not_take_over_the_session() {
        let (mut original, mut peer) = pair(); // The peer names no boot, like an older release.
        let (mut copy, _) = pair();
        original.set_boot(Boot {
            id: 1,
            started: ms(0),
        });
        copy.set_boot(Boot {
            id: 2,
            started: ms(500),
        });
        for second in 1..9 {
            let now = ms(second * 1000);
            assert_eq!(
                exchange(
                    now,
                    &mut original,
                    &mut peer,
                    B,
                    b"original",
                    &mut Vec::new()
                ),
                [b"original"]
            );
            let from_copy = exchange(now, &mut copy, &mut peer, B, b"copy", &mut Vec::new());
            assert!(second == 1 || from_copy.is_empty());
        }
        assert_eq!(
            exchange(
                ms(8000),
                &mut peer,
                &mut original,
                A,
                b"reply",
                &mut Vec::new()
            ),
            [b"reply"]
        );
        assert_eq!(
            peer.duplicates(ms(8000))
                .map(|(node, _)| node)
                .collect::<Vec<_>>(),
            [A]
        );
    }
}
