//! The local datagrams between the voter of a quorum disk and the node's lease client and arbiter.
//!
//! Only the daemons' own user can write to these sockets, so the frames are not encrypted. Sending never blocks,
//! because the disk's voter can hang in I/O.

use hotspare_core::NodeId;
use hotspare_os::paths::QUORUM_DISKS;
use hotspare_wire::{Frame, decode, encode};
use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

const DATAGRAM_MAX: usize = 8192;

/// Returns the socket of the voter of `disk`.
#[must_use]
pub fn voter_path(disk: &str) -> PathBuf {
    Path::new(QUORUM_DISKS).join(disk).join("voter.sock")
}

/// Returns the file in which the voter of `disk` publishes its status.
#[must_use]
pub fn status_path(disk: &str) -> PathBuf {
    Path::new(QUORUM_DISKS).join(disk).join("status.json")
}

/// A message between a quorum disk and a node, in either direction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskDatagram {
    pub disk: NodeId,
    pub node: NodeId,
    pub frames: Vec<Frame>,
}

impl DiskDatagram {
    fn parse(bytes: &[u8]) -> Option<DiskDatagram> {
        let (disk, rest) = bytes.split_first_chunk::<8>()?;
        let (node, rest) = rest.split_first_chunk::<8>()?;
        let [disk, node] = [disk, node].map(|id| NodeId(u64::from_be_bytes(*id)));
        Some(DiskDatagram {
            disk,
            node,
            frames: decode(rest).ok()?,
        })
    }
}

/// One daemon's end.
pub struct DiskSocket {
    socket: AsyncFd<UnixDatagram>,
    /// Unread datagrams count against their sender's buffer, so each recipient has a sender of its own.
    senders: BTreeMap<PathBuf, UnixDatagram>,
}

impl DiskSocket {
    /// Listens at `path`. This needs a running async runtime.
    pub fn bind(path: &Path) -> io::Result<DiskSocket> {
        let _ = std::fs::remove_file(path); // Binding fails if this does.
        let socket = UnixDatagram::bind(path)?;
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
        socket.set_nonblocking(true)?;
        Ok(DiskSocket {
            socket: crate::alarm::register_readable(socket)?,
            senders: BTreeMap::new(),
        })
    }

    /// Receives the next valid datagram. Safe to cancel.
    ///
    /// Only fails on a local socket error.
    pub async fn receive(&self) -> io::Result<DiskDatagram> {
        loop {
            if let Some(datagram) = self.socket.async_io(Interest::READABLE, read).await? {
                return Ok(datagram);
            }
        }
    }

    /// Returns a datagram that has already arrived.
    #[must_use]
    pub fn try_receive(&self) -> Option<DiskDatagram> {
        read(self.socket.get_ref()).ok().flatten()
    }

    /// Sends a datagram. It is lost if the recipient does not run or does not read.
    pub fn send(&mut self, to: &Path, datagram: &DiskDatagram) {
        if !self.senders.contains_key(to)
            && let Ok(sender) = UnixDatagram::unbound()
            && sender.set_nonblocking(true).is_ok()
        {
            self.senders.insert(to.to_owned(), sender);
        }
        let mut bytes = [datagram.disk.0.to_be_bytes(), datagram.node.0.to_be_bytes()].concat();
        bytes.extend(encode(&datagram.frames));
        if let Some(sender) = self.senders.get(to).filter(|_| bytes.len() <= DATAGRAM_MAX) {
            let _ = sender.send_to(&bytes, to);
        }
    }
}

fn read(socket: &UnixDatagram) -> io::Result<Option<DiskDatagram>> {
    let mut buffer = [0; DATAGRAM_MAX];
    let length = socket.recv(&mut buffer)?;
    Ok(DiskDatagram::parse(&buffer[..length]))
}

/// Like [`DiskSocket::receive`], but never returns on a node without a quorum disk.
///
/// Only fails on a local socket error.
pub async fn receive(socket: Option<&DiskSocket>) -> io::Result<DiskDatagram> {
    match socket {
        Some(socket) => socket.receive().await,
        None => std::future::pending().await,
    }
}
