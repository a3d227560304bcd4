//! Establishes one encrypted TCP connection per peer replica. The node with the lower id connects.

use crate::backoff::Failures;
use crate::events::EngineEvent;
use crate::net::peer::Line;
use crate::net::sockets::{Post, callers};
use hotspare_core::NodeId;
use hotspare_wire::stream::{self, CALL_HEAD, Call, Seal, Speaks, Unseal};
use hotspare_wire::{Cluster, Key, PublicKey};
use socket2::{SockRef, TcpKeepalive};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Timeout for connecting and for the handshake.
const PATIENCE: Duration = Duration::from_secs(2);
/// Delay between connection attempts.
const CALL_EVERY: Duration = Duration::from_millis(200);
/// Maximum delay when connections keep dropping.
const CALL_RARELY: Duration = Duration::from_secs(10);
/// Limit on unauthenticated connections.
const STRANGERS_MAX: usize = 16;

/// The local identity and the peers to connect to.
pub struct Party {
    pub key: Key,
    pub cluster: Cluster,
    pub volume: u64,
    pub port: u16,
    pub me: NodeId,
    pub peers: BTreeMap<NodeId, (PublicKey, Vec<IpAddr>)>,
    pub post: Post<EngineEvent>,
    pub sessions: AtomicU64,
}

/// Starts the listener and dialer threads.
///
/// # Errors
/// Fails if the port is in use.
pub fn start(party: Arc<Party>) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv6Addr::UNSPECIFIED, party.port))
        .or_else(|_| TcpListener::bind((std::net::Ipv4Addr::UNSPECIFIED, party.port)))?;
    for (peer, (key, links)) in party.peers.clone() {
        if party.me < peer {
            let party = party.clone();
            std::thread::Builder::new().name("caller".into()).spawn(move || {
                let mut said = BTreeSet::new(); // log each error once per outage, which may last days
                let mut failures = Failures::default();
                loop {
                    for link in &links {
                        let to = SocketAddr::new(*link, party.port);
                        let began = Instant::now();
                        match call(&party, peer, &key, to) {
                            Ok(of_use) => {
                                said.clear();
                                failures = if of_use { Failures::default() } else { failures.after(began.elapsed()) };
                                let pause = failures.pause(CALL_RARELY);
                                if !pause.is_zero() {
                                    tracing::warn!(
                                        "the connection to the replica at {to} keeps dropping; retrying in {} s. \
                                         Check the path MTU with `hotspare doctor`.",
                                        pause.as_secs_f32()
                                    );
                                    std::thread::sleep(pause);
                                }
                            }
                            Err(error) => {
                                let what = format!("cannot connect to the replica at {to}: {error}");
                                if !said.contains(&what) {
                                    tracing::warn!("{what}");
                                    said.insert(what);
                                }
                            }
                        }
                    }
                    std::thread::sleep(CALL_EVERY);
                }
            })?;
        }
    }
    std::thread::Builder::new().name("listener".into()).spawn(move || listen(&listener, &party))?;
    Ok(())
}

/// Connections that have not authenticated yet. At the limit the oldest is evicted. A real peer finishes quickly, so
/// idle connections cannot lock it out.
#[derive(Clone, Default)]
struct Strangers(Arc<Mutex<VecDeque<(u64, TcpStream)>>>);

impl Strangers {
    fn enter(&self, number: u64, socket: &TcpStream) -> io::Result<()> {
        let socket = socket.try_clone()?;
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= STRANGERS_MAX
            && let Some((_, eldest)) = all.pop_front()
        {
            let _ = eldest.shutdown(std::net::Shutdown::Both); // this ends its thread
        }
        all.push_back((number, socket));
        Ok(())
    }

    /// Removes a connection. Returns false if it was evicted.
    fn leave(&self, number: u64) -> bool {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let before = all.len();
        all.retain(|(known, _)| *known != number);
        all.len() < before
    }
}

fn listen(listener: &TcpListener, party: &Arc<Party>) {
    let (strangers, last) = (Strangers::default(), Arc::new(Mutex::new(String::new())));
    for (number, socket) in (0..).zip(callers(listener.incoming())) {
        if strangers.enter(number, &socket).is_err() {
            continue;
        }
        let (party, last, all) = (party.clone(), last.clone(), strangers.clone());
        let spawned = std::thread::Builder::new().name("peer".into()).spawn(move || {
            let greeted = answer(&party, &socket);
            let stayed = all.leave(number);
            match greeted {
                Ok(greeted) if stayed => drop(hand_over(&party, socket, greeted, None)),
                Ok(_) => {}
                Err(error) => {
                    let from =
                        socket.peer_addr().map_or("an unknown address".into(), |address| address.ip().to_string());
                    let mut last = last.lock().unwrap_or_else(PoisonError::into_inner);
                    tell_once(&mut last, format!("rejected a connection from {from}: {error}"));
                }
            }
        });
        if spawned.is_err() {
            strangers.leave(number);
        }
    }
}

/// Logs a warning unless it repeats the previous one.
fn tell_once(last: &mut String, what: String) {
    if *last != what {
        tracing::warn!("{what}");
        *last = what;
    }
}

fn settle(socket: &TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let socket = SockRef::from(socket);
    socket.set_tcp_user_timeout(Some(PATIENCE))?;
    // Keepalive timers have a resolution of one second.
    let second = Duration::from_secs(1);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(second).with_interval(second).with_retries(2))
}

/// Connects and blocks until the connection closes. Returns whether the replicas got in sync over it.
fn call(party: &Arc<Party>, peer: NodeId, key: &PublicKey, to: SocketAddr) -> io::Result<bool> {
    let socket = TcpStream::connect_timeout(&to, PATIENCE)?;
    settle(&socket)?;
    socket.set_read_timeout(Some(PATIENCE))?;
    let (call, first): (Call, _) =
        stream::call(&party.key, &party.cluster, key, party.volume).map_err(io::Error::other)?;
    (&socket).write_all(&first)?;
    let noise = framed(&mut &socket)?;
    let (mut seal, unseal, speaks) = call.answered(&noise).map_err(io::Error::other)?;
    let mut hello = Vec::new();
    seal.seal(&Speaks::ALL.first_record(), &mut hello); // the first record authenticates us to the responder
    (&socket).write_all(&hello)?;
    let (call, ended) = channel();
    hand_over(party, socket, (peer, seal, unseal, speaks), Some(call))?;
    Ok(ended.iter().count() > 0)
}

type Greeted = (NodeId, Seal, Unseal, Speaks);

fn answer(party: &Party, socket: &TcpStream) -> io::Result<Greeted> {
    settle(socket)?;
    socket.set_read_timeout(Some(PATIENCE))?;
    let mut head = [0; CALL_HEAD];
    (&*socket).read_exact(&mut head)?;
    let (volume, length) = stream::called(&party.cluster, &head).map_err(io::Error::other)?;
    if volume != party.volume || length > 256 {
        return Err(io::Error::other("the handshake is for another volume"));
    }
    let mut noise = vec![0; length];
    (&*socket).read_exact(&mut noise)?;
    let (key, second, seal, mut unseal) =
        stream::answer(&party.key, &party.cluster, volume, &noise).map_err(io::Error::other)?;
    let peer = party.peers.iter().find(|(_, (known, _))| *known == key).map(|(peer, _)| *peer);
    let peer = peer.ok_or_else(|| io::Error::other("the peer is not a candidate of this group"))?;
    (&*socket).write_all(&second)?;
    let first = framed(&mut &*socket)?;
    let mut said = vec![0; first.len()];
    let length = unseal.open(&first, &mut said).map_err(io::Error::other)?;
    Ok((peer, seal, unseal, Speaks::of_record(&said[..length])))
}

/// Reads a frame with a two-byte length prefix.
fn framed(wire: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 2];
    wire.read_exact(&mut length)?;
    let mut bytes = vec![0; usize::from(u16::from_be_bytes(length))];
    wire.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Hands a session to the engine's loop.
fn hand_over(party: &Party, socket: TcpStream, greeted: Greeted, call: Option<Sender<()>>) -> io::Result<()> {
    let (peer, seal, unseal, speaks) = greeted;
    socket.set_read_timeout(None)?;
    let session = party.sessions.fetch_add(1, Ordering::Relaxed);
    let line = Line::new(socket, seal, unseal, speaks, call);
    let counts = speaks.of_the_past();
    party.post.send(EngineEvent::Connected { peer, session, counts, line: Box::new(line) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_connections_cannot_lock_out_a_peer() {
        let listener = TcpListener::bind((std::net::Ipv4Addr::LOCALHOST, 0)).unwrap();
        let to = listener.local_addr().unwrap();
        let strangers = Strangers::default();
        let mut meet = |number| {
            let theirs = TcpStream::connect(to).unwrap();
            let ours = listener.accept().unwrap().0;
            strangers.enter(number, &ours).unwrap();
            (theirs, ours)
        };
        let (mut silent, _ours) = meet(0);
        let _others: Vec<_> = (1..STRANGERS_MAX as u64).map(&mut meet).collect();
        let _expected = meet(99);
        assert_eq!(silent.read(&mut [0]).unwrap(), 0, "the oldest is evicted");
        assert_eq!([strangers.leave(0), strangers.leave(99), strangers.leave(99)], [false, true, false]);
    }
}
