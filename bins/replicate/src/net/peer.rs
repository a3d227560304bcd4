//! An established, encrypted connection to a peer replica.

use crate::net::inbox::Inbox;
use crate::net::sockets::{Interest, Poll, SendQueue};
use hotspare_backing::buffer::Shared;
use hotspare_core::Checkpoint;
use hotspare_volume::codec::{Message, decode, encode_to_primary, encode_to_replica};
use hotspare_volume::geometry::SECTOR;
use hotspare_volume::history::HistoryMark;
use hotspare_volume::{ToPrimary, ToReplica};
use hotspare_wire::stream::{Decryptor, Encryptor};
use std::io;
use std::net::{IpAddr, TcpStream};
use std::sync::mpsc::Sender;

/// What a session reports to its dialer.
pub enum SessionEvent {
    /// The replicas got in sync.
    Synced,
    /// This much data was sent or received in the last second.
    Traffic { bytes: u64 },
}

/// A peer session, driven by the engine's loop. Dropping it closes the socket.
pub struct PeerConnection {
    socket: TcpStream,
    seal: Encryptor,
    inbox: Inbox,
    out: SendQueue,
    /// Whether `out` holds a message that the peer waits for.
    urgent: bool,
    /// The checkpoint and the primary's history mark in the latest flush progress. Both reveal a rollback.
    history: (Checkpoint, Option<HistoryMark>),
    writes: bool,
    /// Bytes since the last [`SessionEvent::Traffic`].
    traffic: u64,
    /// Dropping it tells the dialer that the session has ended.
    dialer: Option<Sender<SessionEvent>>,
}

impl PeerConnection {
    pub fn new(
        socket: TcpStream,
        seal: Encryptor,
        unseal: Decryptor,
        dialer: Option<Sender<SessionEvent>>,
    ) -> PeerConnection {
        PeerConnection {
            socket,
            seal,
            inbox: Inbox::new(unseal),
            out: SendQueue::default(),
            urgent: false,
            history: Default::default(),
            writes: false,
            traffic: 0,
            dialer,
        }
    }

    pub fn watch(&self, poll: &Poll, number: u64) -> io::Result<()> {
        self.socket.set_nonblocking(true)?;
        poll.add(&self.socket, number)
    }

    pub fn send_to_replica(&mut self, message: ToReplica, bytes: Option<&Shared>) {
        // Flush progress that only lets the peer clear bits shares a packet with the next message.
        self.urgent |= match &message {
            ToReplica::Durable(progress) => {
                let history = (
                    progress.noted,
                    progress.nodes.last().map(|(.., mark)| *mark),
                );
                std::mem::replace(&mut self.history, history) != history
            }
            _ => true,
        };

        let bytes = bytes.map_or([].as_slice(), |bytes| bytes.bytes());
        self.traffic += bytes.len() as u64;
        let head = encode_to_replica(&message, bytes);
        self.seal.encrypt_parts(&[&head, bytes], self.out.tail());
        self.out.flush_if_large(bytes.len(), &mut self.socket);
    }

    pub fn send_to_primary(&mut self, message: &ToPrimary) {
        self.seal
            .encrypt(&encode_to_primary(message), self.out.tail());
        self.urgent = true;
    }

    /// Makes the next [`PeerConnection::flush`] send even the messages that can wait.
    pub fn hurry(&mut self) {
        self.urgent = true;
    }

    /// Passes received messages to `take`, in order. Reads at most one buffer per call, for fairness.
    pub fn read(&mut self, extents: usize, mut take: impl FnMut(Message<'_>)) -> io::Result<()> {
        self.traffic += self.inbox.read(&mut self.socket, |message| {
            take(decode(message, extents).map_err(io::Error::other)?);
            Ok(())
        })? as u64;
        Ok(())
    }

    /// Records that the replicas got in sync, which resets the dialer's backoff.
    pub fn mark_synced(&self) {
        if let Some(dialer) = &self.dialer {
            let _ = dialer.send(SessionEvent::Synced);
        }
    }

    /// Makes the dialer reconsider the link, unless the volume is idle. Called once a second.
    pub fn report_traffic(&mut self) {
        let bytes = std::mem::take(&mut self.traffic);
        if let Some(dialer) = self.dialer.as_ref().filter(|_| bytes >= SECTOR) {
            let _ = dialer.send(SessionEvent::Traffic { bytes });
        }
    }

    /// Returns the peer's address.
    pub fn address(&self) -> Option<IpAddr> {
        self.socket
            .peer_addr()
            .ok()
            .map(|address| address.ip().to_canonical())
    }

    /// Sends queued messages on a best-effort basis before closing.
    pub fn flush_before_close(&mut self) {
        let _ = self.out.flush(&mut self.socket);
    }

    /// Sends as much as the socket accepts.
    pub fn flush(&mut self, poll: &Poll, number: u64) -> io::Result<()> {
        if !self.urgent {
            return Ok(());
        }
        self.out.flush(&mut self.socket)?;
        let writes = !self.out.is_empty();
        self.urgent = writes;
        if std::mem::replace(&mut self.writes, writes) != writes {
            poll.change(
                &self.socket,
                number,
                Interest {
                    reads: true,
                    writes,
                },
            )?;
        }
        Ok(())
    }
}

impl Drop for PeerConnection {
    fn drop(&mut self) {
        let _ = self.socket.shutdown(std::net::Shutdown::Both);
    }
}
