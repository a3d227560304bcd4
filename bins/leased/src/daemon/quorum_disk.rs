//! Sends requests to the voters of quorum disks, which run on this node.

use super::{Daemon, Outgoing};
use crate::time::uptime;
use hotspare_daemon::disk_socket::{self, DiskDatagram, DiskSocket};
use hotspare_daemon::identity;
use hotspare_os::paths;
use hotspare_os::prelude::*;
use hotspare_wire::{Frame, FrameBody};
use std::path::Path;

impl Daemon {
    /// Opens the socket for replies, if this node uses a quorum disk.
    pub(super) fn open_disk_socket(&self) -> Result<Option<DiskSocket>> {
        let disk = self.config.quorum_disks_of(&self.me.name).next();
        let socket = disk
            .map(|_| DiskSocket::bind(Path::new(paths::LEASED_DISK_SOCKET)))
            .transpose();
        socket.context(
            Exit::CantCreate,
            "cannot create the socket for the quorum disk",
        )
    }

    /// Handles the replies of a disk.
    pub(super) fn on_disk_datagram(&mut self, datagram: DiskDatagram, out: &mut Outgoing) {
        if self
            .config
            .quorum_disks_of(&self.me.name)
            .any(|disk| disk.id == datagram.disk)
        {
            self.handle_frames(uptime(), datagram.disk, true, datagram.frames, out);
        }
    }

    /// Sends the requests in `out` that are for disks. Each carries its whole resource set, which the disk stores (Q3).
    pub(super) fn send_to_disks(&mut self, out: &mut Outgoing, socket: Option<&mut DiskSocket>) {
        let Some(socket) = socket else { return };
        for disk in self.config.quorum_disks_of(&self.me.name) {
            let requests = out.voters.remove(&disk.id).unwrap_or_default();
            for request in requests
                .into_iter()
                .filter(|frame| matches!(frame.body, FrameBody::ToVoter(_)))
            {
                let mut frames = vec![Frame::voters(identity::voter_list(&self.config).digest())];
                frames.extend(self.groups[&request.group].coverage.member_frames());
                frames.push(request);
                frames.extend(self.round_trips.request(uptime(), disk.id));
                let datagram = DiskDatagram {
                    disk: disk.id,
                    node: self.me.id,
                    frames,
                };
                socket.send(&disk_socket::voter_path(&disk.name), &datagram);
            }
        }
    }
}
