//! Keeps the connection to one peer open, over a link that works well.

use super::dial::{PeerNetwork, TIMEOUT, initiate};
use super::link_choice::LinkChooser;
use super::peer::SessionEvent;
use crate::backoff::Backoff;
use crate::net::events::EngineEvent;
use hotspare_config::Node;
use hotspare_daemon::resolver;
use hotspare_ipc::status::links::{self, LinkStatus};
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Delay between connection attempts.
const RECONNECT_DELAY: Duration = Duration::from_millis(200);
/// The same right after the loss of an in-sync peer. Writes wait for it, and its engine is probably restarting.
const FAST_RECONNECT_DELAY: Duration = Duration::from_millis(10);
/// How long that shorter delay applies.
const FAST_RECONNECT_PERIOD: Duration = Duration::from_secs(1);
/// Maximum delay when connections keep dropping.
const MAX_RECONNECT_DELAY: Duration = Duration::from_secs(10);
/// How long a move waits for the writes on the old link. The peer waits twice as long for the new handshake.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// A heartbeat daemon that hangs must not delay a reconnect for long.
const QUERY_TIMEOUT: Duration = Duration::from_millis(200);

/// The connecting side of the sessions with one peer.
pub struct Dialer {
    network: Arc<PeerNetwork>,
    peer: Node,
    chooser: LinkChooser,
    started: Instant,
}

impl Dialer {
    pub fn new(network: Arc<PeerNetwork>, peer: Node) -> Dialer {
        Dialer {
            network,
            peer,
            chooser: LinkChooser::default(),
            started: Instant::now(),
        }
    }

    /// Tries the links in turn, for the life of the process.
    pub fn run(mut self) {
        let mut seen = BTreeSet::new(); // log each error once per outage, which may last days
        let mut failures = Backoff::default();
        let mut fast_until = Instant::now();
        let mut link = 0;

        while let Some(addresses) = self.peer.links.get(link).map(resolver::cached) {
            let dialed = link;
            for address in addresses {
                let to = SocketAddr::new(address, self.network.port);
                let began = Instant::now();
                match self
                    .connect(address)
                    .and_then(|socket| self.run_sessions(socket, &mut link))
                {
                    Ok(synced) => {
                        seen.clear();
                        if synced {
                            fast_until = Instant::now() + FAST_RECONNECT_PERIOD;
                            failures = Backoff::default();
                        } else {
                            failures = failures.after(began.elapsed());
                        }

                        let pause = failures.pause(MAX_RECONNECT_DELAY);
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
                        if seen.insert(what.clone()) {
                            tracing::warn!("{what}");
                        }
                    }
                }
                if link != dialed {
                    break;
                }
            }

            link = (link + 1) % self.peer.links.len();
            if link == 0 {
                std::thread::sleep(if Instant::now() < fast_until {
                    FAST_RECONNECT_DELAY
                } else {
                    RECONNECT_DELAY
                });
            }
        }
    }

    fn connect(&self, address: IpAddr) -> io::Result<TcpStream> {
        TcpStream::connect_timeout(&SocketAddr::new(address, self.network.port), TIMEOUT)
    }

    /// Blocks until the connection closes, and moves it to a better `link` when there is one. Returns whether the
    /// replicas got in sync.
    fn run_sessions(&mut self, socket: TcpStream, link: &mut usize) -> io::Result<bool> {
        let mut session = initiate(&self.network, &self.peer, socket)?;
        let mut synced = false;
        while let Ok(event) = session.recv() {
            let SessionEvent::Traffic { bytes } = event else {
                synced = true;
                continue;
            };

            let now = self.started.elapsed();
            if self.peer.links.len() < 2 || self.chooser.is_busy(now, bytes) {
                continue;
            }
            let Some(links) = self.measurements() else {
                continue;
            };
            self.chooser.record_skipped(now, &links[..*link]);
            let Some(next) = self.chooser.choose(now, *link, &links) else {
                continue;
            };

            let moved = self.connect_link(next).and_then(|socket| {
                self.announce_move(&links[*link], &links[next])?;
                let deadline = Instant::now() + DRAIN_TIMEOUT;
                while session
                    .recv_timeout(deadline.saturating_duration_since(Instant::now()))
                    .is_ok()
                {}
                initiate(&self.network, &self.peer, socket)
            });
            match moved {
                Ok(new_session) => {
                    self.chooser.record_move(now, &links[*link]);
                    session = new_session;
                    *link = next;
                    synced = false;
                }
                Err(error) => {
                    tracing::warn!(
                        "cannot move replication to link {}: {error}",
                        links[next].link
                    );
                    self.chooser.record_failure(now, &links[next]);
                }
            }
        }

        self.chooser
            .record_disconnect(self.started.elapsed(), self.peer.links[*link].to_string());
        Ok(synced)
    }

    fn connect_link(&self, link: usize) -> io::Result<TcpStream> {
        let mut socket = Err(io::Error::other("its name does not resolve"));
        for address in resolver::cached(&self.peer.links[link]) {
            socket = socket.or_else(|_| self.connect(address));
        }
        socket
    }

    /// Returns the state of each configured link, unless the heartbeat daemon does not know them all.
    fn measurements(&self) -> Option<Vec<LinkStatus>> {
        let all = links::query(QUERY_TIMEOUT).ok()?;
        let find = |name: String| {
            all.iter()
                .find(|link| link.peer == self.peer.name && link.link == name)
                .cloned()
        };
        self.peer
            .links
            .iter()
            .map(|link| find(link.to_string()))
            .collect()
    }

    fn announce_move(&self, from: &LinkStatus, to: &LinkStatus) -> io::Result<()> {
        let problem = from.quality.and_then(|quality| quality.problem());
        let reason =
            problem.map(|problem| format!("link {} to {} {problem}", from.link, from.peer));
        tracing::info!(
            "moving replication to link {}: {}",
            to.link,
            reason.as_deref().unwrap_or("it is listed first")
        );
        self.network.sender.send(EngineEvent::ChangingLink {
            peer: self.peer.id,
            reason,
        })
    }
}
