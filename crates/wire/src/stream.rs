//! The encrypted stream between two replicas: one Noise session over one TCP connection.
//!
//! ```text
//!  initiation  [1][4][cluster 8][volume 8][length 2][noise message 1]
//!  response    [length 2][noise message 2]
//!  record      [length 2][ciphertext]    numbered from zero per direction, so none can be dropped or repeated
//! ```
//! Each side announces its features ([`PeerFeatures`]): the responder in Noise message 2, and the initiator in its first
//! record. A peer that lacks a required one is refused.
//!
//! The responder only trusts the session after the first record, because an initiation can be replayed.

use crate::VERSION;
use crate::records;
pub use crate::records::{Decryptor, Encryptor, RECORD_MAX, REKEY};
use crate::session::{HandshakeParameters, Key, PATTERN, PublicKey};
use snow::{Builder, HandshakeState};

/// The size of the header that precedes the Noise message of an initiation.
pub const HEADER_BYTES: usize = 2 + 8 + 8 + 2;
const KIND: u8 = 4;

/// The protocol features that a peer supports, as a bit set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerFeatures(u8);

impl PeerFeatures {
    const AES: u8 = 4;
    const INTENTS: u8 = 64;
    /// Stale replica detection (1), sector sizes (2), checks for holes (8), reports of retained writes (16) and data
    /// without checksums (32).
    const REQUIRED: u8 = 1 | 2 | 8 | 16 | 32;

    /// Returns this node's features, which include AES-256-GCM if the processor accelerates it.
    #[must_use]
    pub fn local() -> PeerFeatures {
        #[cfg(target_arch = "x86_64")]
        let aes = is_x86_feature_detected!("aes") && is_x86_feature_detected!("pclmulqdq");
        #[cfg(target_arch = "aarch64")]
        let aes = std::arch::is_aarch64_feature_detected!("aes");
        #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
        let aes = false;
        PeerFeatures(Self::REQUIRED | Self::INTENTS | if aes { Self::AES } else { 0 })
    }

    /// Returns whether the peer knows the message that announces a write intent.
    #[must_use]
    pub fn accepts_intents(self) -> bool {
        self.0 & Self::INTENTS != 0
    }

    /// Selects the fastest cipher that this peer and the local node share. Both ends call this once, directly after the
    /// initiator's first record.
    pub fn negotiate_cipher(self, encryptor: &mut Encryptor, decryptor: &mut Decryptor) {
        if self.0 & Self::local().0 & Self::AES != 0 {
            records::switch_to_aes(encryptor, decryptor);
        }
    }

    /// Returns the initiator's first record.
    #[must_use]
    pub fn first_record(self) -> [u8; 2] {
        [0, self.0]
    }

    /// Parses the initiator's first record.
    pub fn from_record(record: &[u8]) -> Result<PeerFeatures, StreamError> {
        Self::parse(record.get(1..).unwrap_or_default())
    }

    fn parse(bytes: &[u8]) -> Result<PeerFeatures, StreamError> {
        match bytes.first() {
            Some(bits) if bits & Self::REQUIRED == Self::REQUIRED => Ok(PeerFeatures(*bits)),
            _ => Err(StreamError::Outdated),
        }
    }
}

/// An error in the handshake or in a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    #[error("the peer uses protocol version {0}, but this release uses {VERSION}")]
    OtherVersion(u8),
    #[error("the peer {}", crate::Release::refusal())]
    Outdated,
    #[error("the peer belongs to another cluster or volume")]
    Foreign,
    #[error(
        "authentication failed: the peer's key or the cluster secret does not match, or the data was modified"
    )]
    Authentication,
}

/// An initiated handshake that awaits its response.
pub struct Initiator(HandshakeState);

fn builder<'a>(key: &'a Key, cluster: &'a HandshakeParameters, prologue: &'a [u8]) -> Builder<'a> {
    Builder::new(PATTERN.parse().expect("a valid pattern"))
        .local_private_key(&key.0)
        .and_then(|builder| builder.prologue(prologue))
        .and_then(|builder| builder.psk(2, cluster.psk()))
        .expect("each is set once")
}

fn head(cluster: &HandshakeParameters, volume: u64) -> Vec<u8> {
    [
        &[VERSION, KIND],
        cluster.tag().as_slice(),
        &volume.to_be_bytes(),
    ]
    .concat()
}

fn with_length(noise: &[u8]) -> Vec<u8> {
    let length = u16::try_from(noise.len()).expect("a handshake is short");
    [length.to_be_bytes().as_slice(), noise].concat()
}

/// Starts a handshake with `peer` for `volume`, and returns the bytes to send.
pub fn initiate(
    key: &Key,
    cluster: &HandshakeParameters,
    peer: &PublicKey,
    volume: u64,
) -> Result<(Initiator, Vec<u8>), StreamError> {
    let head = head(cluster, volume);
    let state = builder(key, cluster, &head)
        .remote_public_key(peer)
        .and_then(Builder::build_initiator);
    let mut state = state.map_err(|_| StreamError::Authentication)?;
    let mut noise = [0; 256];
    let length = state
        .write_message(&[], &mut noise)
        .map_err(|_| StreamError::Authentication)?;
    Ok((
        Initiator(state),
        [head, with_length(&noise[..length])].concat(),
    ))
}

impl Initiator {
    /// Completes the handshake with the response, given without its length prefix.
    ///
    /// Fails if the response is not from the intended peer, or if that is outdated.
    pub fn finish(
        mut self,
        noise: &[u8],
    ) -> Result<(Encryptor, Decryptor, PeerFeatures), StreamError> {
        let mut payload = [0; 256];
        let length = self
            .0
            .read_message(noise, &mut payload)
            .map_err(|_| StreamError::Authentication)?;
        let protocol_features = PeerFeatures::parse(&payload[..length])?;
        let (seal, unseal) = halves(self.0);
        Ok((seal, unseal, protocol_features))
    }
}

/// Parses the header of an initiation into the volume ID and the length of the Noise message.
pub fn parse_header(
    cluster: &HandshakeParameters,
    head: &[u8; HEADER_BYTES],
) -> Result<(u64, usize), StreamError> {
    if head[0] != VERSION {
        return Err(StreamError::OtherVersion(head[0]));
    }
    if head[1] != KIND || head[2..10] != *cluster.tag() {
        return Err(StreamError::Foreign);
    }
    let volume = u64::from_be_bytes(head[10..18].try_into().expect("8 bytes"));
    Ok((
        volume,
        usize::from(u16::from_be_bytes([head[18], head[19]])),
    ))
}

/// Responds to an initiation. Returns the initiator's public key, the bytes to send and both halves of the stream.
///
/// Fails if the initiation is not addressed to this node, cluster and volume.
pub fn respond(
    key: &Key,
    cluster: &HandshakeParameters,
    volume: u64,
    noise: &[u8],
) -> Result<(PublicKey, Vec<u8>, Encryptor, Decryptor), StreamError> {
    let head = head(cluster, volume);
    let mut state = builder(key, cluster, &head)
        .build_responder()
        .map_err(|_| StreamError::Authentication)?;
    state
        .read_message(noise, &mut [0; 256])
        .map_err(|_| StreamError::Authentication)?;
    let peer = state
        .get_remote_static()
        .and_then(|key| key.try_into().ok())
        .ok_or(StreamError::Authentication)?;
    let mut noise = [0; 256];
    let length = state
        .write_message(&[PeerFeatures::local().0], &mut noise)
        .map_err(|_| StreamError::Authentication)?;
    let (seal, unseal) = halves(state);
    Ok((peer, with_length(&noise[..length]), seal, unseal))
}

fn halves(mut state: HandshakeState) -> (Encryptor, Decryptor) {
    assert!(
        state.is_handshake_finished(),
        "the pattern has two messages"
    );
    let (first, second) = state.dangerously_get_raw_split();
    if state.is_initiator() {
        records::halves(first, second)
    } else {
        records::halves(second, first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(cluster: &HandshakeParameters) -> ((Encryptor, Decryptor), (Encryptor, Decryptor)) {
        let (a, b) = (Key::generate(), Key::generate());
        let (call, first) = initiate(&a, cluster, &b.public(), 7).unwrap();
        let head: &[u8; HEADER_BYTES] = first.first_chunk().unwrap();
        let (volume, length) = parse_header(cluster, head).unwrap();
        assert_eq!((volume, length), (7, first.len() - HEADER_BYTES));
        let (who, second, seal, unseal) =
            respond(&b, cluster, volume, &first[HEADER_BYTES..]).unwrap();
        assert_eq!(who, a.public());
        let (ours, theirs, protocol_features) = call.finish(&second[2..]).unwrap();
        assert_eq!(
            PeerFeatures::from_record(&protocol_features.first_record()),
            Ok(PeerFeatures::local())
        );
        ((ours, theirs), (seal, unseal))
    }

    fn records(mut bytes: &[u8]) -> Vec<Vec<u8>> {
        let mut all = Vec::new();
        while let Some((head, rest)) = bytes.split_first_chunk::<2>() {
            let (record, rest) = rest.split_at(usize::from(u16::from_be_bytes(*head)));
            all.push(record.to_vec());
            bytes = rest;
        }
        all
    }

    fn opened(unseal: &mut Decryptor, record: &[u8]) -> Result<Vec<u8>, StreamError> {
        let mut out = vec![0; record.len()];
        let length = unseal.decrypt(record, &mut out)?;
        Ok(out[..length].to_vec())
    }

    #[test]
    fn a_peer_without_a_required_feature_is_refused() {
        for record in [&[0][..], &[0, 3], &[0, 15], &[0, !16]] {
            assert_eq!(
                PeerFeatures::from_record(record),
                Err(StreamError::Outdated)
            );
        }
    }

    #[test]
    fn announced_intents_are_optional() {
        assert!(PeerFeatures::local().accepts_intents());
        assert!(
            !PeerFeatures::from_record(&[0, 63])
                .unwrap()
                .accepts_intents()
        );
    }

    #[test]
    fn records_only_decrypt_in_order() {
        let cluster = HandshakeParameters::new("c", b"", 0);
        let ((mut seal, _), (_, mut unseal)) = pair(&cluster);
        let plain: Vec<u8> = (0..200_000_u32).map(|at| at.to_le_bytes()[1]).collect();
        let mut out = Vec::new();
        seal.encrypt(&plain, &mut out);
        let all = records(&out);
        assert_eq!(all.len(), 4);
        assert_eq!(
            opened(&mut unseal, &all[1]),
            Err(StreamError::Authentication),
            "skipped record"
        );
        let mut came = opened(&mut unseal, &all[0]).unwrap();
        assert_eq!(
            opened(&mut unseal, &all[0]),
            Err(StreamError::Authentication),
            "repeated record"
        );
        let mut changed = all[1].clone();
        changed[100] ^= 1;
        assert_eq!(
            opened(&mut unseal, &changed),
            Err(StreamError::Authentication)
        );
        all[1..]
            .iter()
            .for_each(|record| came.extend(opened(&mut unseal, record).unwrap()));
        assert_eq!(came, plain);
    }

    #[test]
    fn both_directions_rekey_independently() {
        let cluster = HandshakeParameters::new("c", b"", 0);
        let ((mut seal, mut back), (mut answers, mut unseal)) = pair(&cluster);
        let pass = |seal: &mut Encryptor, unseal: &mut Decryptor, count: u64| {
            for n in 0..count {
                let mut out = Vec::new();
                seal.encrypt(&n.to_be_bytes(), &mut out);
                assert_eq!(opened(unseal, &out[2..]), Ok(n.to_be_bytes().to_vec()));
            }
        };
        let mut first = Vec::new();
        seal.encrypt(b"recorded", &mut first);
        opened(&mut unseal, &first[2..]).unwrap();
        unseal.rewind();
        opened(&mut unseal, &first[2..]).expect("the original key decrypts it");
        pass(&mut seal, &mut unseal, REKEY);
        pass(&mut answers, &mut back, 5); // The other direction has its own counter.
        pass(&mut seal, &mut unseal, REKEY);
        pass(&mut answers, &mut back, REKEY);
        // The current key cannot decrypt earlier traffic.
        unseal.rewind();
        assert_eq!(
            opened(&mut unseal, &first[2..]),
            Err(StreamError::Authentication)
        );
    }

    #[test]
    fn records_without_aes_are_noise_transport_messages() {
        let (cluster, a, b) = (
            HandshakeParameters::new("c", b"", 0),
            Key::generate(),
            Key::generate(),
        );
        let (Initiator(mut old), first) = initiate(&a, &cluster, &b.public(), 7).unwrap();
        let (_, second, mut seal, mut unseal) =
            respond(&b, &cluster, 7, &first[HEADER_BYTES..]).unwrap();
        old.read_message(&second[2..], &mut [0; 256]).unwrap();
        let mut old = old.into_transport_mode().unwrap();
        PeerFeatures::from_record(&[0, 59])
            .unwrap()
            .negotiate_cipher(&mut seal, &mut unseal);
        for n in 1..=REKEY + 1 {
            let (mut buffer, mut out) = ([0; 32], Vec::new());
            let length = old.write_message(&n.to_be_bytes(), &mut buffer).unwrap();
            assert_eq!(
                opened(&mut unseal, &buffer[..length]),
                Ok(n.to_be_bytes().to_vec())
            );
            seal.encrypt(&n.to_be_bytes(), &mut out);
            assert_eq!(
                (old.read_message(&out[2..], &mut buffer), &buffer[..8]),
                (Ok(8), &n.to_be_bytes()[..])
            );
            if n == REKEY {
                old.rekey_incoming();
                old.rekey_outgoing();
            }
        }
    }

    #[test]
    fn aes_records_need_both_ends_to_switch_and_survive_a_rekey() {
        let ((mut seal, mut back), (mut answers, mut unseal)) =
            pair(&HandshakeParameters::new("c", b"", 0));
        records::switch_to_aes(&mut seal, &mut back);
        let (payload, mut out) = (vec![7; RECORD_MAX], Vec::new());
        seal.encrypt_parts(&[b"head", &[], &payload], &mut out);
        let all = records(&out);
        assert_eq!(
            opened(&mut unseal, &all[0]),
            Err(StreamError::Authentication)
        );
        records::switch_to_aes(&mut answers, &mut unseal);
        let plain: Vec<u8> = all
            .iter()
            .flat_map(|record| opened(&mut unseal, record).unwrap())
            .collect();
        assert_eq!(
            (all.len(), plain),
            (2, [b"head".as_slice(), &payload].concat())
        );
        for n in 0..=REKEY {
            out.clear();
            answers.encrypt(&n.to_be_bytes(), &mut out);
            assert_eq!(opened(&mut back, &out[2..]), Ok(n.to_be_bytes().to_vec()));
        }
    }

    #[test]
    fn wrong_keys_clusters_and_volumes_are_rejected() {
        let (cluster, other) = (
            HandshakeParameters::new("c", b"", 0),
            HandshakeParameters::new("d", b"", 0),
        );
        let (a, b, c) = (Key::generate(), Key::generate(), Key::generate());
        let (_, first) = initiate(&a, &cluster, &b.public(), 7).unwrap();
        let head: &[u8; HEADER_BYTES] = first.first_chunk().unwrap();
        assert_eq!(parse_header(&other, head), Err(StreamError::Foreign));
        let mut newer = *head;
        newer[0] = 99;
        assert_eq!(
            parse_header(&cluster, &newer),
            Err(StreamError::OtherVersion(99))
        );
        let noise = &first[HEADER_BYTES..];
        assert!(respond(&b, &cluster, 8, noise).is_err(), "another volume");
        assert!(
            respond(&c, &cluster, 7, noise).is_err(),
            "another recipient"
        );
        for other in [
            HandshakeParameters::new("c", b"secret", 0),
            HandshakeParameters::new("c", b"", 1),
        ] {
            // The secret is mixed in by the response, so a mismatch is only detected from then on.
            let (call, first) = initiate(&a, &cluster, &b.public(), 7).unwrap();
            let (_, second, _, mut unseal) =
                respond(&b, &other, 7, &first[HEADER_BYTES..]).unwrap();
            assert!(call.finish(&second[2..]).is_err());
            assert!(unseal.decrypt(&[0; 40], &mut [0; 40]).is_err());
        }
        assert!(
            respond(&b, &cluster, 7, &noise[1..]).is_err()
                && respond(&b, &cluster, 7, &[]).is_err()
        );
    }
}
