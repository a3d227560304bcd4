//! Establishes one encrypted TCP connection per peer replica. The node with the lower id connects.

use crate::net::events::EngineEvent;
use crate::net::origins::PeerOrigins;
use crate::net::peer::{PeerConnection, SessionEvent};
use crate::net::sockets::{EventSender, accepted};
use crate::threads;
use hotspare_config::Node;
use hotspare_core::NodeId;
use hotspare_wire::stream::{self, Decryptor, Encryptor, HEADER_BYTES, Initiator, PeerFeatures};
use hotspare_wire::{HandshakeParameters, Key};
use socket2::{SockRef, TcpKeepalive};
use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Timeout for connecting and for the handshake.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
/// Limit on unauthenticated connections.
const MAX_PENDING_HANDSHAKES: usize = 16;

/// The local identity and the peers to connect to.
pub struct PeerNetwork {
    pub key: Key,
    pub cluster: HandshakeParameters,
    pub volume: u64,
    pub port: u16,
    pub me: NodeId,
    pub peers: Vec<Node>,
    pub sender: EventSender<EngineEvent>,
    pub sessions: AtomicU64,
}

/// Connections that have not authenticated yet. At the limit the oldest is evicted. A real peer finishes quickly, so
/// idle connections cannot lock it out.
#[derive(Clone, Default)]
struct PendingHandshakes(Arc<Mutex<VecDeque<(u64, TcpStream)>>>);

impl PendingHandshakes {
    fn insert(&self, number: u64, socket: &TcpStream) -> io::Result<()> {
        let socket = socket.try_clone()?;
        let mut all = threads::lock(&self.0);
        if all.len() >= MAX_PENDING_HANDSHAKES
            && let Some((_, oldest)) = all.pop_front()
        {
            let _ = oldest.shutdown(std::net::Shutdown::Both); // this ends its thread
        }
        all.push_back((number, socket));
        Ok(())
    }

    /// Removes a connection. Returns false if it was evicted.
    fn remove(&self, number: u64) -> bool {
        let mut all = threads::lock(&self.0);
        let before = all.len();
        all.retain(|(known, _)| *known != number);
        all.len() < before
    }
}

pub(super) fn listen(listener: &TcpListener, network: &Arc<PeerNetwork>) {
    let origins = PeerOrigins::default();
    let pending = PendingHandshakes::default();
    let last = Arc::new(Mutex::new(Vec::new()));
    for (number, socket) in (0..).zip(accepted(listener.incoming())) {
        if pending.insert(number, &socket).is_err() {
            continue;
        }

        let origins = origins.clone();
        let network = network.clone();
        let last = last.clone();
        let all = pending.clone();
        let spawned = threads::spawn("peer", move || {
            let handshake = accept(&network, &origins, &socket);
            let stayed = all.remove(number);
            match handshake {
                Ok(handshake) if stayed => drop(hand_over(&network, socket, handshake, None)),
                Ok(_) => {}
                // The port test of `hotspare push` only connects. A peer that gives up logs its own reason.
                Err(error)
                    if matches!(
                        error.kind(),
                        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset
                    ) => {}
                Err(error) => {
                    let from = socket
                        .peer_addr()
                        .map_or("an unknown address".into(), |address| {
                            address.ip().to_string()
                        });
                    let mut last = threads::lock(&last);
                    warn_once(
                        &mut last,
                        format!("rejected a connection from {from}: {error}"),
                    );
                }
            }
        });
        if spawned.is_err() {
            pending.remove(number);
        }
    }
}

/// Logs a warning unless it is among the `last` ones. A peer alternates between its links.
fn warn_once(last: &mut Vec<String>, what: String) {
    if !last.contains(&what) {
        tracing::warn!("{what}");
        last.insert(0, what);
        last.truncate(32);
    }
}

fn configure_socket(socket: &TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let socket = SockRef::from(socket);
    socket.set_tcp_user_timeout(Some(TIMEOUT))?;
    // Keepalive timers have a resolution of one second.
    let second = Duration::from_secs(1);
    socket.set_tcp_keepalive(
        &TcpKeepalive::new()
            .with_time(second)
            .with_interval(second)
            .with_retries(2),
    )
}

/// Performs the handshake and hands the session to the engine. The returned channel closes when the session ends.
pub(super) fn initiate(
    network: &PeerNetwork,
    peer: &Node,
    socket: TcpStream,
) -> io::Result<Receiver<SessionEvent>> {
    configure_socket(&socket)?;
    socket.set_read_timeout(Some(TIMEOUT))?;

    let (call, first): (Initiator, _) =
        stream::initiate(&network.key, &network.cluster, &peer.key, network.volume)
            .map_err(io::Error::other)?;
    (&socket).write_all(&first)?;
    let noise = read_frame(&mut &socket)?;
    let (mut seal, unseal, features) = call.finish(&noise).map_err(io::Error::other)?;

    let mut hello = Vec::new();
    seal.encrypt(&PeerFeatures::local().first_record(), &mut hello); // the first record authenticates us to the responder
    (&socket).write_all(&hello)?;

    let (call, events) = channel();
    hand_over(
        network,
        socket,
        Handshake {
            peer: peer.id,
            seal,
            unseal,
            features,
        },
        Some(call),
    )?;
    Ok(events)
}

/// The result of a handshake: the peer, the session keys and the peer's features.
struct Handshake {
    peer: NodeId,
    seal: Encryptor,
    unseal: Decryptor,
    features: PeerFeatures,
}

fn accept(
    network: &PeerNetwork,
    origins: &PeerOrigins,
    socket: &TcpStream,
) -> io::Result<Handshake> {
    configure_socket(socket)?;
    socket.set_read_timeout(Some(TIMEOUT))?;

    let mut head = [0; HEADER_BYTES];
    (&*socket).read_exact(&mut head)?;
    let (volume, length) =
        stream::parse_header(&network.cluster, &head).map_err(io::Error::other)?;
    if volume != network.volume || length > 256 {
        return Err(io::Error::other("the handshake is for another volume"));
    }

    let mut noise = vec![0; length];
    (&*socket).read_exact(&mut noise)?;
    let (key, second, seal, mut unseal) =
        stream::respond(&network.key, &network.cluster, volume, &noise)
            .map_err(io::Error::other)?;
    let peer = network.peers.iter().find(|peer| peer.key == key);
    let peer = peer.ok_or_else(|| io::Error::other("the peer is not a candidate of this group"))?;
    (&*socket).write_all(&second)?;

    let first = read_frame(&mut &*socket)?;
    let mut seen = vec![0; first.len()];
    let length = unseal
        .decrypt(&first, &mut seen)
        .map_err(io::Error::other)?;
    origins.admit(peer, socket.peer_addr()?.ip())?;
    Ok(Handshake {
        peer: peer.id,
        seal,
        unseal,
        features: PeerFeatures::from_record(&seen[..length]).map_err(io::Error::other)?,
    })
}

/// Reads a frame with a two-byte length prefix.
fn read_frame(wire: &mut impl Read) -> io::Result<Vec<u8>> {
    let length = super::nbd::read_array(wire)?;
    let mut bytes = vec![0; usize::from(u16::from_be_bytes(length))];
    wire.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Hands a session to the engine's loop.
fn hand_over(
    network: &PeerNetwork,
    socket: TcpStream,
    handshake: Handshake,
    call: Option<Sender<SessionEvent>>,
) -> io::Result<()> {
    let Handshake {
        peer,
        mut seal,
        mut unseal,
        features,
    } = handshake;
    features.negotiate_cipher(&mut seal, &mut unseal);
    socket.set_read_timeout(None)?;
    let session = network.sessions.fetch_add(1, Ordering::Relaxed);
    let connection = PeerConnection::new(socket, seal, unseal, call);
    network.sender.send(EngineEvent::Connected {
        peer,
        session,
        accepts_intents: features.accepts_intents(),
        connection: Box::new(connection),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_connections_cannot_lock_out_a_peer() {
        let listener = TcpListener::bind((std::net::Ipv4Addr::LOCALHOST, 0)).unwrap();
        let to = listener.local_addr().unwrap();
        let pending = PendingHandshakes::default();
        let mut meet = |number| {
            let theirs = TcpStream::connect(to).unwrap();
            let ours = listener.accept().unwrap().0;
            pending.insert(number, &ours).unwrap();
            (theirs, ours)
        };
        let (mut silent, _ours) = meet(0);
        let _others: Vec<_> = (1..MAX_PENDING_HANDSHAKES as u64).map(&mut meet).collect();
        let _expected = meet(99);
        assert_eq!(silent.read(&mut [0]).unwrap(), 0, "the oldest is evicted");
        assert_eq!(
            [pending.remove(0), pending.remove(99), pending.remove(99)],
            [false, true, false]
        );
    }
}
