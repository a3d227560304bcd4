//! The body of the fuzz target for the channel that copies `sync-path` files between nodes.

// The module is private to the monitor.
#[path = "../../bins/footprint/src/sync/channel.rs"]
mod channel;

use channel::{Download, INDEX, Key, MARK, Offer};
use hotspare_wire::footprint::MESSAGE_MAX;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const SECRET: &str = "fuzz";
const ROUTE: [&str; 3] = ["web", "alpha", "beta"];
const FILE: u64 = 1;

/// Downloads a changing file through a relay that drops, repeats, reorders and damages replies as `script` directs.
/// Every completed item must belong to the offer being downloaded, and the download must finish afterwards. Returns
/// whether the file arrived during the script.
pub fn download(script: &[u8]) -> bool {
    let mut transfer = Transfer::new();
    transfer.answer_arbitrary_request(script);

    let mut has_arrived = false;
    for &[action, argument] in script.as_chunks().0.iter().take(256) {
        transfer.step(action, argument);
        has_arrived |= transfer.download.items.contains_key(&FILE);
    }

    for _ in 0..8 {
        transfer.request();
        for reply in std::mem::take(&mut transfer.replies) {
            transfer.deliver(&reply);
        }
    }
    assert_eq!(transfer.download.offer, transfer.offer.id);
    assert_eq!(transfer.download.missing(), None);
    has_arrived
}

/// Returns up to three windows of data.
fn content(version: u8) -> Vec<u8> {
    let bytes = (0..=250).cycle().skip(version.into());
    bytes.take(usize::from(version) * 104).collect()
}

/// Encrypts arbitrary plaintext, so that the fuzzer reaches the decoder.
fn seal(plaintext: &[u8]) -> Vec<u8> {
    let secret = ring::digest::digest(&ring::digest::SHA256, SECRET.as_bytes());
    let key = UnboundKey::new(&CHACHA20_POLY1305, secret.as_ref()).expect("it has 32 bytes");
    let nonce = [0; 12];
    let mut body = plaintext.to_vec();
    LessSafeKey::new(key)
        .seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(ROUTE.join("\0")),
            &mut body,
        )
        .expect("the message is short");
    [&MARK[..], &nonce, &body].concat()
}

struct Transfer {
    key: Key,
    now: Instant,
    offer: Offer,
    /// The file's version in each offer so far.
    versions: BTreeMap<u64, u8>,
    download: Download,
    /// The encrypted replies that the relay holds.
    replies: Vec<Vec<u8>>,
}

impl Transfer {
    fn new() -> Self {
        let mut transfer = Self {
            key: Key::new(SECRET),
            now: Instant::now(),
            offer: Offer::default(),
            versions: BTreeMap::new(),
            download: Download::default(),
            replies: Vec::new(),
        };
        transfer.publish(100);
        transfer
    }

    fn publish(&mut self, version: u8) {
        self.offer.contents = vec![content(version)];
        self.offer.set_index(vec![version]);
        self.versions.insert(self.offer.id, version);
    }

    fn answer_arbitrary_request(&self, bytes: &[u8]) {
        const HEADER: usize = 48;
        assert!(self.key.open(ROUTE, bytes).is_none());
        let Some(mut request) = self.key.open(ROUTE, &seal(bytes)) else {
            assert!(bytes.len() < HEADER);
            return;
        };
        request.offer = self.offer.id;
        for reply in self.offer.answer(&request) {
            assert!(self.key.seal(ROUTE, &reply).len() <= MESSAGE_MAX);
        }
    }

    fn request(&mut self) {
        self.now += Duration::from_secs(1);
        self.download.want(vec![FILE]);
        let request = self.download.poll(self.now).expect("a retry is due");
        for reply in self.offer.answer(request) {
            self.replies.push(self.key.seal(ROUTE, &reply));
        }
    }

    fn deliver(&mut self, sealed: &[u8]) {
        let reply = self.key.open(ROUTE, sealed).expect("it is authentic");
        if !self.download.receive(reply) {
            return;
        }
        let version = self.versions[&self.download.offer];
        if let Some(index) = self.download.items.get(&INDEX) {
            assert_eq!(*index, [version]);
        }
        if let Some(file) = self.download.items.get(&FILE) {
            assert_eq!(*file, content(version));
        }
    }

    fn step(&mut self, action: u8, argument: u8) {
        let position = usize::from(argument).checked_rem(self.replies.len());
        match (action % 6, position) {
            (0, _) => self.request(),
            (1, Some(position)) => {
                let reply = self.replies.remove(position);
                self.deliver(&reply);
            }
            (2, Some(position)) => self.deliver(&self.replies[position].clone()),
            (3, Some(position)) => drop(self.replies.remove(position)),
            (4, Some(position)) => {
                let mut damaged = self.replies[position].clone();
                let offset = usize::from(argument) % damaged.len();
                damaged[offset] ^= action;
                assert!(self.key.open(ROUTE, &damaged).is_none());
            }
            (5, _) => self.publish(argument),
            _ => {}
        }
    }
}
