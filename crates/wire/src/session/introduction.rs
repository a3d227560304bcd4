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
/// Announces that this endpoint decodes [`crate::bulk`] and [`crate::FrameBody::Leave`], as every peer must.
const FEATURES: u8 = 0b11;

/// A handshake payload after the timestamp.
#[derive(Clone, Copy)]
pub(super) struct Introduction {
    /// The sender's session index.
    pub index: u32,
    boot: Boot,
    release: Release,
}

impl Introduction {
    /// Returns `None` if the sender is older than [`Release::OLDEST`].
    pub fn parse(now: Duration, bytes: &[u8]) -> Option<Introduction> {
        let (index, rest) = bytes.split_first_chunk()?;
        Some(Introduction {
            index: u32::from_be_bytes(*index),
            boot: parse_boot(now, rest)?,
            release: Release::parse(rest.get(16..)?).filter(|it| *it >= Release::OLDEST)?,
        })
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
            self.introduction = Some(sender);
        })
    }
}

impl Endpoint {
    /// Sets the boot that this endpoint names in its handshakes.
    pub fn set_boot(&mut self, boot: Boot) {
        self.boot = boot;
    }

    /// Encodes the session index and the [`Introduction`] for a handshake payload.
    pub(super) fn introduce(&self, now: Duration, index: u32) -> Vec<u8> {
        let boot = [self.boot.id, nanos(now.saturating_sub(self.boot.started))];
        index
            .to_be_bytes()
            .into_iter()
            .chain(boot.into_iter().flat_map(u64::to_be_bytes))
            .chain(Release::CURRENT.to_bytes())
            .chain([FEATURES])
            .collect()
    }

    /// Returns the version of each peer that has sent a packet recently.
    pub fn releases(&self, now: Duration) -> impl Iterator<Item = (NodeId, Release)> {
        let recent = self
            .peers
            .iter()
            .filter(move |(_, it)| it.last_seen.is_some_and(|at| now < at + RELEASE_LIFETIME));
        recent.filter_map(|(node, peer)| Some((*node, peer.introduction?.release)))
    }

    /// Returns the standing of the machine that sent the latest packet of `node`.
    #[must_use]
    pub fn standing(&self, node: NodeId) -> Standing {
        self.peers
            .get(&node)
            .map_or(Standing::Refused, |peer| peer.standing)
    }

    /// Returns the ID of the boot that sent the latest admitted packet of `node`.
    #[must_use]
    pub fn boot_of(&self, node: NodeId) -> Option<u64> {
        Some(self.peers.get(&node)?.introduction?.boot.id)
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
    fn each_side_learns_the_version_and_the_boot() {
        let releases = |endpoint: &Endpoint, now| endpoint.releases(ms(now)).collect::<Vec<_>>();
        let (mut a, mut b) = pair();
        a.set_boot(Boot {
            id: 1,
            started: ms(0),
        });
        assert_eq!(releases(&a, 0), []);
        exchange(ms(1000), &mut a, &mut b, B, b"request", &mut Vec::new());
        assert_eq!(releases(&a, 1000), [(B, Release::CURRENT)]);
        assert_eq!(releases(&b, 1000), [(A, Release::CURRENT)]);
        assert_eq!(b.boot_of(A), Some(1));
        assert_eq!(releases(&a, 31_000), []);
    }

    #[test]
    fn the_payload_is_fixed() {
        let payload = pair().0.introduce(ms(0), 7);
        let version = Vec::from_iter(Release::CURRENT.to_bytes());
        assert_eq!(
            payload,
            [&[0, 0, 0, 7][..], &[0; 16], &version, &[3]].concat()
        );
    }

    #[test]
    fn a_copy_does_not_take_over_the_session() {
        let (mut original, mut peer) = pair();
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
