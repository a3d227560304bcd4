//! The record layer of the replication stream.
//!
//! Records start as Noise transport messages with ChaCha20-Poly1305. If both nodes have AES instructions, both
//! directions change to AES-256-GCM after the initiator's first record, with keys derived from the Noise keys.
//!
//! Each direction is rekeyed after [`REKEY`] records (Noise, revision 34, section 11.3), so a compromised key does not
//! reveal earlier traffic.

use crate::stream::StreamError;
use blake2::{Blake2s256, Digest};
use ring::aead::{
    AES_256_GCM, Aad, Algorithm, CHACHA20_POLY1305, LessSafeKey, Nonce, Tag, UnboundKey,
};

const TAG_BYTES: usize = 16;
/// The maximum plaintext size of a record.
pub const RECORD_MAX: usize = 65_535 - TAG_BYTES;
/// The number of records per key, which covers at most 4 GiB.
pub const REKEY: u64 = 1 << 16;

/// The key and record counter of one direction.
struct CipherState {
    secret: [u8; 32],
    key: LessSafeKey,
    next: u64,
}

fn nonce(number: u64) -> Nonce {
    let mut bytes = [0; 12];
    bytes[4..].copy_from_slice(&number.to_le_bytes());
    Nonce::assume_unique_for_key(bytes)
}

impl CipherState {
    fn new(algorithm: &'static Algorithm, secret: [u8; 32], next: u64) -> CipherState {
        let key = LessSafeKey::new(
            UnboundKey::new(algorithm, &secret).expect("both ciphers take 32 bytes"),
        );
        CipherState { secret, key, next }
    }

    fn seal(&self, number: u64, bytes: &mut [u8]) -> Tag {
        self.key
            .seal_in_place_separate_tag(nonce(number), Aad::empty(), bytes)
            .expect("a record is short")
    }

    fn advance(&mut self) {
        self.next += 1;
        if self.next.is_multiple_of(REKEY) {
            let mut secret = [0; 32];
            let _ = self.seal(u64::MAX, &mut secret);
            *self = CipherState::new(self.key.algorithm(), secret, self.next);
        }
    }

    fn switch_to_aes(&mut self) {
        let secret = Blake2s256::new_with_prefix("hotspare AES-256-GCM")
            .chain_update(self.secret)
            .finalize();
        *self = CipherState::new(&AES_256_GCM, secret.into(), self.next);
    }
}

/// The sending half of a stream.
pub struct Encryptor(CipherState);

/// The receiving half of a stream.
pub struct Decryptor(CipherState);

/// Creates both halves from the keys of a completed handshake.
pub(crate) fn halves(send: [u8; 32], receive: [u8; 32]) -> (Encryptor, Decryptor) {
    let state = |secret| CipherState::new(&CHACHA20_POLY1305, secret, 0);
    (Encryptor(state(send)), Decryptor(state(receive)))
}

/// Changes both directions to AES-256-GCM.
pub(crate) fn switch_to_aes(encryptor: &mut Encryptor, decryptor: &mut Decryptor) {
    encryptor.0.switch_to_aes();
    decryptor.0.switch_to_aes();
}

impl Encryptor {
    /// Encrypts `plain` and appends the records to `out`.
    pub fn encrypt(&mut self, plain: &[u8], out: &mut Vec<u8>) {
        self.encrypt_parts(&[plain], out);
    }

    /// Encrypts the concatenation of `parts` into as few records as possible, and appends them to `out`.
    pub fn encrypt_parts(&mut self, parts: &[&[u8]], out: &mut Vec<u8>) {
        let mut left: usize = parts.iter().map(|part| part.len()).sum();
        let (mut parts, mut part) = (parts.iter(), [].as_slice());
        out.reserve(left + left.div_ceil(RECORD_MAX) * (2 + TAG_BYTES));
        while left > 0 {
            let length = left.min(RECORD_MAX);
            out.extend(
                u16::try_from(length + TAG_BYTES)
                    .expect("a record is short")
                    .to_be_bytes(),
            );
            let start = out.len();
            while out.len() < start + length {
                if part.is_empty() {
                    part = parts.next().expect("bytes are left");
                }
                let (piece, rest) = part.split_at(part.len().min(start + length - out.len()));
                out.extend_from_slice(piece);
                part = rest;
            }
            let tag = self.0.seal(self.0.next, &mut out[start..]);
            out.extend_from_slice(tag.as_ref());
            self.0.advance();
            left -= length;
        }
    }
}

impl Decryptor {
    /// Decrypts `record`, given without its length prefix, into `out` and returns the plaintext length.
    ///
    /// Fails if the record was modified, reordered, replayed or forged.
    pub fn decrypt(&mut self, record: &[u8], out: &mut [u8]) -> Result<usize, StreamError> {
        assert!(
            out.len() >= record.len(),
            "the buffer must also fit the authentication tag"
        );
        let out = &mut out[..record.len()];
        out.copy_from_slice(record);
        self.decrypt_within(out, 0)
    }

    /// Decrypts the record in `bytes[start..]` to the beginning of `bytes`, and returns the plaintext length.
    ///
    /// As [`Decryptor::decrypt`]. The content of `bytes` is then unspecified.
    pub fn decrypt_within(&mut self, bytes: &mut [u8], start: usize) -> Result<usize, StreamError> {
        let opened = self
            .0
            .key
            .open_within(nonce(self.0.next), Aad::empty(), bytes, start..);
        let length = opened.map_err(|_| StreamError::Authentication)?.len();
        self.0.advance();
        Ok(length)
    }
}

#[cfg(test)]
impl Decryptor {
    pub(crate) fn rewind(&mut self) {
        self.0.next = 0;
    }
}
