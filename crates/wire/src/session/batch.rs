//! Sends frames in as few datagrams as possible.

use super::{Endpoint, SESSION_LIFETIME};
use crate::{Frame, bulk};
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
    /// Encodes and encrypts `batch`.
    pub fn send_batch(&mut self, now: Duration, to: NodeId, batch: Batch) -> Vec<Vec<u8>> {
        let has_session = self
            .peers
            .get(&to)
            .and_then(|peer| self.sessions.get(&peer.current?))
            .is_some_and(|(_, session)| now < session.created + SESSION_LIFETIME);

        let reports = if has_session { batch.reports } else { &[] };
        let reports = reports.iter().copied().map(std::slice::from_ref);
        let (two_way, one_way) = if batch.messages.is_empty() {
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
