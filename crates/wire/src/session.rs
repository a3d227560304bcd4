//! Encrypted datagram sessions between nodes, using `Noise_IKpsk2_25519_ChaChaPoly_BLAKE2s` with one static key per
//! node.
//!
//! Either side can initiate. A session becomes current only when the peer confirms it, by the handshake response or by
//! the first data packet. A replayed initiation therefore changes nothing (`inbound`), and a forged response does not
//! invalidate the real one. Data packets carry a counter that is checked against a replay window. A session expires
//! after [`SESSION_LIFETIME`] and is replaced halfway through, for forward secrecy.
//!
//! Both handshake messages repeat the sender's session index in their encrypted payload, because the header is not
//! authenticated.
//!
//! ```text
//!  initiation payload  [timestamp 8][my index 4][boot 8][uptime 8][version 6][features 1]
//!  response payload    [my index 4][boot 8][uptime 8][version 6][features 1]
//! ```
//!
//! A peer whose version is missing or below [`crate::Release::OLDEST`] gets no session. Further bytes are ignored.
//!
//! An unauthenticated datagram costs one keyed hash: the MAC that ends an initiation is keyed with the recipient's
//! public key, which outsiders do not know.

mod batch;
mod inbound;
mod introduction;

pub use batch::Batch;

use crate::replay::ReplayWindow;
use crate::{DATAGRAM_MAX, VERSION};
use blake2::digest::{FixedOutput, KeyInit, Update};
use blake2::{Blake2s256, Blake2sMac, Digest, digest::consts::U16};
use hotspare_core::machines::{Boot, Machines, Source, Standing};
use hotspare_core::{NodeId, time::nanos};
use inbound::{InboundSession, InboundSessions};
use introduction::Introduction;
use snow::{Builder, HandshakeState, StatelessTransportState};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

pub(crate) const PATTERN: &str = "Noise_IKpsk2_25519_ChaChaPoly_BLAKE2s";
/// The age at which a session stops accepting packets.
pub const SESSION_LIFETIME: Duration = Duration::from_secs(120);
/// The age at which the initiator replaces a session.
const REKEY: Duration = Duration::from_secs(60);
/// The retransmission interval of an initiation. It is resent unchanged, so a slow peer processes only one handshake
/// and a late response is still valid.
const RETRY: Duration = Duration::from_millis(250);
/// The age at which an unanswered initiation is replaced, so that its session cannot expire before it is rekeyed.
const HANDSHAKE_LIFETIME: Duration = Duration::from_secs(15);
/// The number of messages queued for a session. The oldest are dropped, because senders retransmit.
const QUEUE_MAX: usize = 16;
/// The maximum number of sessions per peer: the current one, the previous one and the unconfirmed ones.
pub const SESSIONS_MAX: usize = 2 + inbound::INBOUND_MAX;

/// A private key (X25519).
#[derive(Clone)]
pub struct Key(pub [u8; 32]);

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Key(..)")
    }
}

/// A public key: the identity of a node.
pub type PublicKey = [u8; 32];

impl Key {
    /// Generates a random key.
    #[must_use]
    pub fn generate() -> Key {
        let pair = Builder::new(PATTERN.parse().expect("a valid pattern"))
            .generate_keypair()
            .expect("the kernel has entropy");
        Key(pair.private.try_into().expect("32 bytes"))
    }

    /// Derives the public key.
    #[must_use]
    pub fn public(&self) -> PublicKey {
        use snow::resolvers::{CryptoResolver, DefaultResolver};
        let mut curve = DefaultResolver
            .resolve_dh(&snow::params::DHChoice::Curve25519)
            .expect("built in");
        curve.set(&self.0);
        curve.pubkey().try_into().expect("32 bytes")
    }

    /// Derives a secret that only this node and `peer` can compute. It reveals nothing about either key, or about the
    /// secret for another `purpose`. Returns `None` for a degenerate public key.
    #[must_use]
    pub fn shared_secret(&self, peer: &PublicKey, purpose: &str) -> Option<[u8; 32]> {
        use snow::resolvers::{CryptoResolver, DefaultResolver};
        let mut curve = DefaultResolver
            .resolve_dh(&snow::params::DHChoice::Curve25519)
            .expect("built in");
        curve.set(&self.0);
        let mut shared = [0; 32];
        curve
            .dh(peer, &mut shared)
            .ok()
            .filter(|()| shared != [0; 32])?;
        let mut hash = Blake2s256::new();
        for part in [
            b"hotspare shared secret\0".as_slice(),
            &shared,
            purpose.as_bytes(),
        ] {
            Digest::update(&mut hash, part);
        }
        Some(hash.finalize().into())
    }
}

/// The protocol that a session carries. Packets of one service are invalid for all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    Heartbeat = 1,
    /// Between lease clients.
    Lease = 2,
    /// Between a lease client and an arbiter.
    Vote = 3,
    /// Between two arbiters.
    PeerVoter = 4,
    /// The cluster's records, which must reach the nodes that have missed a quorum override.
    Records = 5,
}

/// The handshake parameters that all nodes of a cluster share.
#[derive(Clone, PartialEq)]
pub struct HandshakeParameters {
    tag: [u8; 8],
    psk: [u8; 32],
}

impl HandshakeParameters {
    /// Derives the parameters of cluster `name`. The pre-shared key covers the optional `secret` and `era`, the number
    /// of quorum overrides. Nodes that missed an override thus cannot talk to those that applied it
    /// (docs/internals/protocol.md).
    #[must_use]
    pub fn new(name: &str, secret: &[u8], era: u32) -> HandshakeParameters {
        let digest = |label: &str, more: &[u8]| -> [u8; 32] {
            let mut hash = Blake2s256::new();
            for part in [label.as_bytes(), &[0], name.as_bytes(), &[0], more] {
                Digest::update(&mut hash, part);
            }
            hash.finalize().into()
        };
        let tag = *digest("hotspare cluster tag", &[])
            .first_chunk()
            .expect("the slice is long enough");
        HandshakeParameters {
            tag,
            psk: digest("hotspare psk", &[&era.to_be_bytes(), secret].concat()),
        }
    }

    pub(crate) fn tag(&self) -> &[u8; 8] {
        &self.tag
    }

    pub(crate) fn psk(&self) -> &[u8; 32] {
        &self.psk
    }
}

/// The keys and counters of one completed handshake.
struct Session {
    transport: StatelessTransportState,
    next_counter: u64,
    replay: ReplayWindow,
    created: Duration,
    is_initiator: bool,
    introduction: Introduction,
}

/// A handshake that this endpoint has initiated and the peer has not answered.
struct PendingHandshake {
    state: HandshakeState,
    local: u32,
    datagram: Vec<u8>,
    created: Duration,
    sent: Duration,
}

/// Another node, its sessions and the messages that wait for one.
#[derive(Default)]
struct Peer {
    public: PublicKey,
    handshake: Option<PendingHandshake>,
    /// The local indices of the session used for sending and of its predecessor.
    current: Option<u32>,
    previous: Option<u32>,
    /// Sessions that the peer initiated, whether confirmed or not.
    inbound: InboundSessions,
    queue: VecDeque<Vec<u8>>,
    last_seen: Option<Duration>,
    /// When the first message since the peer's latest packet was sent.
    unanswered_since: Option<Duration>,
    machines: Machines,
    /// The decision on the latest packet.
    standing: Standing,
    /// The sender of the latest admitted packet.
    introduction: Option<Introduction>,
}

impl Peer {
    /// Whether the peer has confirmed the session.
    fn uses(&self, index: u32) -> bool {
        self.current == Some(index) || self.previous == Some(index)
    }
}

/// The result of processing a datagram.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ReceiveResult {
    /// The authenticated sender and its message.
    pub message: Option<(NodeId, Vec<u8>)>,
    /// Replies, each to be sent to all addresses of its node.
    pub send: Vec<(NodeId, Vec<u8>)>,
    /// The node whose handshake was refused, because it is older than [`crate::Release::OLDEST`].
    pub outdated: Option<NodeId>,
}

impl ReceiveResult {
    fn outdated(node: NodeId) -> ReceiveResult {
        ReceiveResult {
            outdated: Some(node),
            ..ReceiveResult::default()
        }
    }
}

/// All sessions of one daemon in one cluster.
pub struct Endpoint {
    key: Key,
    public: PublicKey,
    cluster: HandshakeParameters,
    service: Service,
    /// How long a message can go unanswered before a new handshake starts alongside the current session.
    reply_timeout: Duration,
    peers: BTreeMap<NodeId, Peer>,
    sessions: HashMap<u32, (NodeId, Session)>,
    next_index: u32,
    /// The wall-clock time at which the caller's clock was zero.
    epoch: Duration,
    boot: Boot,
}

impl Endpoint {
    /// Creates an endpoint without sessions. `seed` only makes session indices hard to guess.
    #[must_use]
    pub fn new(
        key: Key,
        cluster: HandshakeParameters,
        service: Service,
        reply_timeout: Duration,
        seed: u32,
    ) -> Endpoint {
        let public = key.public();
        let (peers, sessions) = (BTreeMap::new(), HashMap::new());
        Endpoint {
            key,
            public,
            cluster,
            service,
            reply_timeout,
            peers,
            sessions,
            next_index: seed,
            epoch: Duration::ZERO,
            boot: Boot::default(),
        }
    }

    /// Sets the wall-clock time at which the caller's clock was zero. It is only used to timestamp initiations, so that
    /// those of an earlier incarnation sort first. A wrong value has no other effect.
    pub fn set_epoch(&mut self, epoch: Duration) {
        self.epoch = epoch;
    }

    /// Authorises `node` by its public key. Handshakes with other keys are ignored.
    pub fn add_peer(&mut self, node: NodeId, public: PublicKey) {
        self.peers.insert(
            node,
            Peer {
                public,
                ..Peer::default()
            },
        );
    }

    /// Whether `datagram` is an initiation for this cluster and service.
    #[must_use]
    pub fn is_addressed(&self, datagram: &[u8]) -> bool {
        datagram.get(..2) == Some(&[VERSION, 1])
            && datagram.get(2..10) == Some(&self.cluster.tag)
            && datagram.get(10) == Some(&(self.service as u8))
    }

    /// Whether `datagram` belongs to this endpoint. Daemons with several endpoints on one socket dispatch by it.
    #[must_use]
    pub fn owns(&self, datagram: &[u8]) -> bool {
        if self.is_addressed(datagram) {
            return true;
        }
        let Some(index) = datagram
            .get(2..6)
            .map(|bytes| u32::from_be_bytes(bytes.try_into().expect("4 bytes")))
        else {
            return false;
        };
        match datagram[1] {
            2 => self.peers.values().any(|peer| {
                peer.handshake
                    .as_ref()
                    .is_some_and(|handshake| handshake.local == index)
            }),
            3 => self.sessions.contains_key(&index),
            _ => false,
        }
    }

    fn fresh_index(&mut self) -> u32 {
        loop {
            self.next_index = self
                .next_index
                .wrapping_mul(0x9e37_79b1)
                .wrapping_add(0x85eb_ca6b);
            if !self.sessions.contains_key(&self.next_index) {
                return self.next_index;
            }
        }
    }

    fn prologue(&self) -> Vec<u8> {
        [
            b"hotspare".as_slice(),
            &[VERSION],
            &self.cluster.tag,
            &[self.service as u8],
        ]
        .concat()
    }

    fn builder<'a>(&'a self, prologue: &'a [u8]) -> Builder<'a> {
        Builder::new(PATTERN.parse().expect("a valid pattern"))
            .local_private_key(&self.key.0)
            .and_then(|builder| builder.prologue(prologue))
            .and_then(|builder| builder.psk(2, &self.cluster.psk))
            .expect("each is set once")
    }

    /// Encrypts `message` for `to`, and returns the datagrams to send now: the message, an initiation, or both. Returns
    /// nothing for an unknown node.
    pub fn send(&mut self, now: Duration, to: NodeId, message: Vec<u8>) -> Vec<Vec<u8>> {
        assert!(
            message.len() <= crate::PLAINTEXT_MAX,
            "a message of {} bytes does not fit a datagram",
            message.len()
        );
        let Some(peer) = self.peers.get_mut(&to) else {
            return Vec::new();
        };
        let waiting_since = *peer.unanswered_since.get_or_insert(now);
        let mut datagrams = Vec::new();
        match peer
            .current
            .and_then(|index| self.sessions.get_mut(&index))
            .filter(|(_, s)| now < s.created + SESSION_LIFETIME)
        {
            Some((_, session)) => {
                datagrams.push(encrypt(session, &message));
                let stale = session.is_initiator && now >= session.created + REKEY;
                if !stale && now < waiting_since + self.reply_timeout {
                    return datagrams;
                }
            }
            None => {
                peer.queue.push_back(message);
                if peer.queue.len() > QUEUE_MAX {
                    peer.queue.pop_front();
                }
            }
        }
        datagrams.extend(self.initiate(now, to));
        datagrams
    }

    /// Encrypts a message that expects no reply. Returns `None` without a session, since requests establish one anyway.
    pub fn send_one_way(&mut self, now: Duration, to: NodeId, message: &[u8]) -> Option<Vec<u8>> {
        let (_, session) = self.sessions.get_mut(&self.peers.get(&to)?.current?)?;
        (now < session.created + SESSION_LIFETIME).then(|| encrypt(session, message))
    }

    /// Returns an initiation for `to`, unless one was sent recently.
    fn initiate(&mut self, now: Duration, to: NodeId) -> Option<Vec<u8>> {
        let peer = self.peers.get_mut(&to)?;
        if let Some(handshake) = peer
            .handshake
            .as_mut()
            .filter(|handshake| now < handshake.created + HANDSHAKE_LIFETIME)
        {
            if now < handshake.sent + RETRY {
                return None;
            }
            handshake.sent = now;
            return Some(handshake.datagram.clone());
        }
        let local = self.fresh_index();
        let public = self.peers[&to].public;
        let prologue = self.prologue();
        let mut state = self
            .builder(&prologue)
            .remote_public_key(&public)
            .ok()?
            .build_initiator()
            .ok()?;
        let mut noise = [0; 256];
        let payload = [
            nanos(self.epoch + now).to_be_bytes().as_slice(),
            &self.introduce(now, local),
        ]
        .concat();
        let length = state.write_message(&payload, &mut noise).ok()?;
        let head = [
            &[VERSION, 1],
            self.cluster.tag.as_slice(),
            &[self.service as u8],
            &local.to_be_bytes(),
        ]
        .concat();
        let mut datagram = [&head, &noise[..length]].concat();
        datagram.extend(initiation_mac(&public, &datagram));
        let handshake = PendingHandshake {
            state,
            local,
            datagram: datagram.clone(),
            created: now,
            sent: now,
        };
        self.peers.get_mut(&to)?.handshake = Some(handshake);
        Some(datagram)
    }

    /// Processes a datagram whose source address is unknown.
    pub fn receive(&mut self, now: Duration, datagram: &[u8]) -> ReceiveResult {
        self.receive_from(now, datagram, &|_| Source {
            address: [0; 4].into(),
            is_link: false,
        })
    }

    /// Processes a datagram. It has no effect if it fails authentication or comes from a second machine with a peer's
    /// key. `source` describes its origin, given the node that sent it.
    pub fn receive_from(
        &mut self,
        now: Duration,
        datagram: &[u8],
        source: &dyn Fn(NodeId) -> Source,
    ) -> ReceiveResult {
        if datagram.len() > DATAGRAM_MAX || datagram.first() != Some(&VERSION) {
            return ReceiveResult::default();
        }
        match datagram.get(1) {
            Some(1) => self.on_initiate(now, datagram),
            Some(2) => self.on_respond(now, datagram, source),
            Some(3) => self.on_data(now, datagram, source),
            _ => None,
        }
        .unwrap_or_default()
    }

    fn on_initiate(&mut self, now: Duration, datagram: &[u8]) -> Option<ReceiveResult> {
        let (signed, tag) = datagram.split_last_chunk::<16>()?;
        if !self.is_addressed(datagram) || initiation_mac(&self.public, signed) != *tag {
            return None;
        }
        let ephemeral: [u8; 32] = signed.get(15..47)?.try_into().ok()?;

        for (node, peer) in &self.peers {
            if let Some(answer) = peer.inbound.cached_response(&ephemeral) {
                return Some(ReceiveResult {
                    send: vec![(*node, answer.to_vec())],
                    ..ReceiveResult::default()
                });
            }
        }

        let prologue = self.prologue();
        let mut state = self.builder(&prologue).build_responder().ok()?;
        let mut payload = [0; 256];
        let length = state.read_message(signed.get(15..)?, &mut payload).ok()?;
        let public: PublicKey = state.get_remote_static()?.try_into().ok()?;
        let node = *self.peers.iter().find(|(_, peer)| peer.public == public)?.0;
        let introduction = payload
            .get(8..length)
            .and_then(|rest| Introduction::parse(now, rest));
        let Some(introduction) = introduction else {
            return Some(ReceiveResult::outdated(node));
        };
        let timestamp = u64::from_be_bytes(*payload.first_chunk()?);

        let local = self.fresh_index();
        let mut noise = [0; 256];
        let length = state
            .write_message(&self.introduce(now, local), &mut noise)
            .ok()?;
        let answer = [
            &[VERSION, 2],
            introduction.index.to_be_bytes().as_slice(),
            &local.to_be_bytes(),
            &noise[..length],
        ]
        .concat();
        assert!(
            answer.len() <= datagram.len(),
            "a response must not be larger than its initiation"
        );

        let session = new_session(state, now, false, introduction)?;
        self.sessions.insert(local, (node, session));
        let peer = self.peers.get_mut(&node)?;
        let gone = peer.inbound.insert(InboundSession {
            ephemeral,
            timestamp,
            answer: answer.clone(),
            local,
        });
        if let Some(gone) = gone.filter(|gone| !peer.uses(*gone)) {
            self.sessions.remove(&gone);
        }
        Some(ReceiveResult {
            send: vec![(node, answer)],
            ..ReceiveResult::default()
        })
    }

    fn on_respond(
        &mut self,
        now: Duration,
        datagram: &[u8],
        source: &dyn Fn(NodeId) -> Source,
    ) -> Option<ReceiveResult> {
        let local = u32::from_be_bytes(datagram.get(2..6)?.try_into().ok()?);
        let opens = |peer: &Peer| {
            peer.handshake
                .as_ref()
                .is_some_and(|handshake| handshake.local == local)
        };
        let (node, peer) = self.peers.iter_mut().find(|(_, peer)| opens(peer))?;
        let node = *node;

        let mut payload = [0; 256];
        // On a forged response, snow restores the handshake state, so the real one is still accepted.
        let length = peer
            .handshake
            .as_mut()?
            .state
            .read_message(datagram.get(10..)?, &mut payload)
            .ok()?;
        let state = peer.handshake.take()?.state;
        let Some(introduction) = Introduction::parse(now, &payload[..length]) else {
            return Some(ReceiveResult::outdated(node));
        };

        let session = new_session(state, now, true, introduction)?;
        peer.admit(now, introduction, source(node), self.reply_timeout)?;
        self.sessions.insert(local, (node, session));
        self.promote(node, local);

        let mut waiting: Vec<_> = self.peers.get_mut(&node)?.queue.drain(..).collect();
        if waiting.is_empty() {
            waiting.push(Vec::new()); // Confirms the session to the responder.
        }
        let session = &mut self.sessions.get_mut(&local)?.1;
        let send = waiting
            .iter()
            .map(|message| (node, encrypt(session, message)))
            .collect();
        Some(ReceiveResult {
            send,
            ..ReceiveResult::default()
        })
    }

    fn on_data(
        &mut self,
        now: Duration,
        datagram: &[u8],
        source: &dyn Fn(NodeId) -> Source,
    ) -> Option<ReceiveResult> {
        let index = u32::from_be_bytes(datagram.get(2..6)?.try_into().ok()?);
        let counter = u64::from_be_bytes(datagram.get(6..14)?.try_into().ok()?);
        let (node, session) = self.sessions.get_mut(&index)?;
        let node = *node;
        if now >= session.created + SESSION_LIFETIME {
            return None;
        }

        let mut plain = vec![0; datagram.len()];
        let length = session
            .transport
            .read_message(counter, datagram.get(14..)?, &mut plain)
            .ok()?;
        if !session.replay.take(counter) {
            return None; // A duplicate from another link, or a replay.
        }
        plain.truncate(length);

        let created = session.created;
        let peer = self.peers.get_mut(&node)?;
        peer.admit(now, session.introduction, source(node), self.reply_timeout)?;

        let mut send = Vec::new();
        // A delayed packet must not revive a session that its sender has since replaced.
        let current = peer.current.and_then(|index| self.sessions.get(&index));
        let replaced =
            current.is_some_and(|(_, session)| !session.is_initiator && session.created > created);
        if !peer.uses(index) && !replaced {
            self.promote(node, index);
            let waiting: Vec<_> = self.peers.get_mut(&node)?.queue.drain(..).collect();
            let session = &mut self.sessions.get_mut(&index)?.1;
            send = waiting
                .iter()
                .map(|message| (node, encrypt(session, message)))
                .collect();
        }

        let message = (!plain.is_empty()).then_some((node, plain));
        Some(ReceiveResult {
            message,
            send,
            outdated: None,
        })
    }

    /// Makes `index` the current session. The previous one stays valid for packets in flight.
    fn promote(&mut self, node: NodeId, index: u32) {
        let Some(peer) = self.peers.get_mut(&node) else {
            return;
        };
        if peer.current == Some(index) {
            return;
        }
        let oldest = std::mem::replace(&mut peer.previous, peer.current.replace(index));
        if let Some(oldest) = oldest {
            peer.inbound.remove(oldest);
            self.sessions.remove(&oldest);
        }
    }

    /// Returns the time of the latest authenticated packet from `node`.
    #[must_use]
    pub fn last_seen(&self, node: NodeId) -> Option<Duration> {
        self.peers.get(&node)?.last_seen
    }

    /// Returns the number of sessions, which is at most [`SESSIONS_MAX`] per peer.
    #[must_use]
    pub fn sessions(&self) -> usize {
        self.sessions.len()
    }
}

fn new_session(
    state: HandshakeState,
    created: Duration,
    is_initiator: bool,
    introduction: Introduction,
) -> Option<Session> {
    let transport = state.into_stateless_transport_mode().ok()?;
    Some(Session {
        transport,
        next_counter: 0,
        replay: ReplayWindow::default(),
        created,
        is_initiator,
        introduction,
    })
}

fn encrypt(session: &mut Session, message: &[u8]) -> Vec<u8> {
    let counter = session.next_counter;
    session.next_counter += 1;
    let mut datagram = vec![0; 14 + message.len() + 16];
    datagram[..2].copy_from_slice(&[VERSION, 3]);
    datagram[2..6].copy_from_slice(&session.introduction.index.to_be_bytes());
    datagram[6..14].copy_from_slice(&counter.to_be_bytes());
    let length = session
        .transport
        .write_message(counter, message, &mut datagram[14..])
        .expect("the buffer fits");
    datagram.truncate(14 + length);
    datagram
}

/// Computes the MAC of an initiation. It only proves that the sender knows the public key of `receiver`.
#[must_use]
pub fn initiation_mac(receiver: &PublicKey, bytes: &[u8]) -> [u8; 16] {
    let mut mac = Blake2sMac::<U16>::new_from_slice(receiver).expect("32 bytes are a key");
    Update::update(&mut mac, bytes);
    mac.finalize_fixed().into()
}

#[cfg(test)]
mod forged_tests;
#[cfg(test)]
mod tests;
