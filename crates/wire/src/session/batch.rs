//! Sends frames in the best encoding that their recipient can read.

use super::{Endpoint, SESSION_LIFETIME};
use crate::{Frame, bulk, legacy};
use hotspare_core::NodeId;
use std::time::Duration;

/// The frames for one node.
#[derive(Clone, Copy, Default)]
pub struct Batch<'a> {
    /// Precedes the messages in every datagram.
    pub head: &'a [Frame],
    /// Requests and replies, which open a session if necessary.
    pub messages: &'a [Frame],
    /// Frames that are dropped without a session.
    pub reports: &'a [&'a Frame],
}

impl Endpoint {
    /// Encodes and encrypts `batch`. The session decides on the encoding, because a peer can be downgraded.
    pub fn send_batch(&mut self, now: Duration, to: NodeId, batch: Batch) -> Vec<Vec<u8>> {
        if batch.messages.is_empty() && batch.reports.is_empty() {
            return Vec::new();
        }

        let peer = self
            .peers
            .get(&to)
            .and_then(|peer| self.sessions.get(&peer.current?))
            .filter(|(_, session)| now < session.created + SESSION_LIFETIME)
            .map(|(_, session)| session.introduction)
            .unwrap_or_default();

        let reports = batch.reports.iter().copied().map(std::slice::from_ref);
        let (two_way, one_way) = if !peer.reads_bulk {
            let messages = legacy::pack(batch.head, batch.messages, peer.release);
            (messages, reports.map(legacy::encode).collect())
        } else if batch.messages.is_empty() {
            (Vec::new(), bulk::pack(&[], reports))
        } else {
            let messages = batch.messages.chunk_by(Frame::qualifies);
            (bulk::pack(batch.head, messages.chain(reports)), Vec::new())
        };

        let mut datagrams = Vec::new();
        for plaintext in two_way {
            datagrams.extend(self.send(now, to, plaintext));
        }
        for plaintext in one_way {
            datagrams.extend(self.send_one_way(now, to, &plaintext));
        }
        datagrams
    }
}

#[cfg(test)]
mod tests;
