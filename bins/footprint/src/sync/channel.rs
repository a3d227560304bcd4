//! The messages with which one monitor downloads the files of another.
//!
//! The unprivileged lease clients relay them, so they are encrypted with a key that only root has. A reply repeats the
//! random challenge of its request, so that an earlier one cannot be replayed.

use hotspare_footprint::files::digest;
use hotspare_footprint::random;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Begins every message. No page of a manifest does, because its count would be zero.
pub const MARK: [u8; 12] = [0; 12];
/// The item that describes the others.
pub const INDEX: u64 = 0;
const PART: usize = 624;
/// The number of parts in the reply to one request.
const WINDOW: usize = 16;
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

#[derive(Clone, Default)]
pub struct Message {
    pub is_reply: bool,
    challenge: u64,
    pub offer: u64,
    item: u64,
    offset: u64,
    length: u64,
    pub bytes: Vec<u8>,
}

pub struct Key(LessSafeKey);

impl Key {
    pub fn new(secret: &str) -> Self {
        let bytes = ring::digest::digest(&ring::digest::SHA256, secret.as_bytes());
        Self(LessSafeKey::new(
            UnboundKey::new(&CHACHA20_POLY1305, bytes.as_ref()).expect("it has 32 bytes"),
        ))
    }

    /// Encrypts a message for the `route`, which names the group, the sender and the recipient.
    pub fn seal(&self, route: [&str; 3], it: &Message) -> Vec<u8> {
        let header = [
            it.is_reply.into(),
            it.challenge,
            it.offer,
            it.item,
            it.offset,
            it.length,
        ]
        .map(u64::to_be_bytes);
        let mut body = [header.as_flattened(), &it.bytes].concat();
        let nonce = random();
        self.0
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(route.join("\0")),
                &mut body,
            )
            .expect("the message is short");
        [&MARK[..], &nonce, &body].concat()
    }

    pub fn open(&self, route: [&str; 3], sealed: &[u8]) -> Option<Message> {
        let (nonce, body) = sealed.strip_prefix(&MARK)?.split_first_chunk()?;
        let mut body = body.to_vec();
        let plain = self
            .0
            .open_in_place(
                Nonce::assume_unique_for_key(*nonce),
                Aad::from(route.join("\0")),
                &mut body,
            )
            .ok()?;
        let header: &[[u8; 8]; 6] = plain.as_chunks().0.first_chunk()?;
        let [is_reply, challenge, offer, item, offset, length] = header.map(u64::from_be_bytes);
        let bytes = plain[size_of_val(header)..].to_vec();
        Some(Message {
            is_reply: is_reply != 0,
            challenge,
            offer,
            item,
            offset,
            length,
            bytes,
        })
    }
}

/// One consistent state of a node's files.
#[derive(Default)]
pub struct Offer {
    /// The digest of the index, or zero while that is outdated.
    pub id: u64,
    index: Vec<u8>,
    /// The items that follow the index.
    pub contents: Vec<Vec<u8>>,
}

impl Offer {
    pub fn set_index(&mut self, index: Vec<u8>) {
        self.id = digest(&index);
        self.index = index;
    }

    /// Replies to a request. One for another offer, or for no item, only learns the current id.
    pub fn answer(&self, request: &Message) -> Vec<Message> {
        let item = [&self.index]
            .into_iter()
            .chain(&self.contents)
            .nth(request.item as usize);
        let item = item
            .filter(|_| request.offer == self.id)
            .map_or(&[][..], Vec::as_slice);
        let start = item.len().min(request.offset as usize);
        let part = |at: usize| Message {
            is_reply: true,
            offer: self.id,
            offset: at as u64,
            length: item.len() as u64,
            bytes: item[at..item.len().min(at + PART)].into(),
            ..request.clone()
        };
        (start..item.len().max(start + 1))
            .step_by(PART)
            .take(WINDOW)
            .map(part)
            .collect()
    }
}

/// What has arrived of a peer's current offer.
#[derive(Default)]
pub struct Download {
    pub offer: u64,
    pub items: BTreeMap<u64, Vec<u8>>,
    /// The items that are needed besides the index.
    pub wanted: Vec<u64>,
    partial: Vec<u8>,
    request: Option<Message>,
    sent: Option<Instant>,
}

impl Download {
    pub fn missing(&self) -> Option<u64> {
        [INDEX]
            .iter()
            .chain(&self.wanted)
            .copied()
            .find(|it| !self.items.contains_key(it))
    }

    pub fn want(&mut self, items: Vec<u64>) {
        if self.wanted != items {
            self.wanted = items;
            self.request = None;
            self.partial.clear();
        }
    }

    /// Returns the request that is due.
    pub fn poll(&mut self, now: Instant) -> Option<&Message> {
        let missing = self.missing();
        let is_urgent = missing.is_some() && self.request.is_none();
        if !is_urgent && self.sent.is_some_and(|at| now - at < RETRY_INTERVAL) {
            return None;
        }
        self.sent = Some(now);
        Some(self.request.get_or_insert_with(|| Message {
            challenge: u64::from_be_bytes(random()),
            offer: self.offer,
            item: missing.unwrap_or(u64::MAX),
            offset: self.partial.len() as u64,
            length: 1, // asks for the compressed index
            ..Message::default()
        }))
    }

    /// Returns whether the reply was the expected one.
    pub fn receive(&mut self, reply: Message) -> bool {
        let Some(request) = self
            .request
            .as_ref()
            .filter(|it| it.challenge == reply.challenge)
        else {
            return false;
        };
        if reply.offer != self.offer {
            *self = Self {
                offer: reply.offer,
                ..Self::default()
            };
            return true;
        }
        if reply.offset != self.partial.len() as u64 {
            return false;
        }

        self.partial.extend(reply.bytes);
        let length = self.partial.len() as u64;
        if length >= reply.length.min(request.offset + (WINDOW * PART) as u64) {
            self.request = None;
        }
        if length >= reply.length {
            self.items
                .insert(reply.item, std::mem::take(&mut self.partial));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_download_survives_loss_and_ignores_replays_and_forgeries() {
        let key = Key::new("secret");
        let route = ["web", "alpha", "beta"];
        let mut download = Download::default();
        let mut now = Instant::now();
        let mut history: Vec<Vec<u8>> = Vec::new();
        for version in *b"12" {
            let mut offer = Offer {
                contents: vec![vec![version; 30_000], Vec::new()],
                ..Offer::default()
            };
            offer.set_index(vec![version]);
            for round in 0..40 {
                now += RETRY_INTERVAL;
                download.want(vec![1, 2]);
                for (n, reply) in offer.answer(download.poll(now).unwrap()).iter().enumerate() {
                    let sealed = key.seal(route, reply);
                    assert!(sealed.len() <= hotspare_wire::footprint::MESSAGE_MAX);
                    assert!(!sealed.windows(16).any(|it| it == [version; 16]));
                    if (n + round) % 7 != 0 {
                        download.receive(key.open(route, &sealed).unwrap());
                    }
                    history.push(sealed);
                }
            }
            assert_eq!(
                [&download.items[&1], &download.items[&2]],
                [&offer.contents[0], &Vec::new()]
            );
        }

        download.poll(now + RETRY_INTERVAL).unwrap();
        for sealed in &history {
            assert!(!download.receive(key.open(route, sealed).unwrap()));
            assert!(key.open(["web", "beta", "alpha"], sealed).is_none());
            assert!(Key::new("other").open(route, sealed).is_none());
        }
    }
}
