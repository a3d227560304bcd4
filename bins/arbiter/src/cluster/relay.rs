//! Relays the messages between the voters of quorum disks on this node and the voters of all nodes.
//!
//! A disk's query to another node travels as this node's own. The reply goes to both, and its round identifies the
//! voter that asked. A node queries a disk through its own instance, and two disks never query each other.

use super::{ClusterVoter, Outbox, Outgoing};
use hotspare_core::message::VoterMessage;
use hotspare_core::{NodeId, Timestamp};
use hotspare_daemon::disk_socket::{self, DiskDatagram};
use hotspare_os::prelude::*;
use hotspare_wire::{Frame, FrameBody};
use std::path::PathBuf;

impl ClusterVoter {
    /// Returns whether this node runs the voter of a quorum disk.
    #[must_use]
    pub fn has_disks(&self) -> bool {
        self.config.quorum_disks_of(&self.me.name).next().is_some()
    }

    /// Handles or forwards a message from a disk of this cluster, and ignores any other.
    pub fn receive_from_disk(
        &mut self,
        now: Timestamp,
        datagram: &DiskDatagram,
    ) -> Result<Vec<Outgoing>> {
        let is_known = self
            .config
            .quorum_disks_of(&self.me.name)
            .any(|disk| disk.id == datagram.disk);
        let [
            Frame {
                body: FrameBody::Voters(list),
                ..
            },
            query @ Frame {
                body: FrameBody::PeerVoter(_),
                ..
            },
        ] = datagram.frames.as_slice()
        else {
            return Ok(Vec::new());
        };
        if !is_known {
            return Ok(Vec::new());
        }
        if self.machine.difference().is_some() {
            self.record_answers(datagram.disk, &datagram.frames);
            return Ok(Vec::new());
        }

        if datagram.node == self.me.id {
            return self.handle_frames(now, datagram.disk, false, datagram.frames.clone());
        }
        let mut outbox = Outbox::default();
        if self
            .config
            .nodes
            .iter()
            .any(|node| node.id == datagram.node)
        {
            outbox
                .peers
                .insert((datagram.node, *list), vec![query.clone()]);
        }
        Ok(self.encrypt(now, outbox))
    }

    /// Passes a peer voter's replies on to the disks.
    pub(super) fn relay_replies(&mut self, from: NodeId, frames: &[Frame]) {
        let is_reply = |frame: &Frame| {
            matches!(
                frame.body,
                FrameBody::PeerVoter(VoterMessage::Recalled { .. })
            )
        };
        if !frames.iter().any(is_reply) {
            return;
        }

        // The peer's queries are meant for this node alone.
        let relayed = frames
            .iter()
            .filter(|frame| is_reply(frame) || matches!(frame.body, FrameBody::Voters(_)));
        for disk in self.config.quorum_disks_of(&self.me.name) {
            let datagram = DiskDatagram {
                disk: disk.id,
                node: from,
                frames: relayed.clone().cloned().collect(),
            };
            self.to_disks
                .push((disk_socket::voter_path(&disk.name), datagram));
        }
    }

    /// Moves this voter's messages for disks out of `outbox`.
    pub(super) fn divert_to_disks(&mut self, outbox: &mut Outbox) {
        for disk in self.config.quorum_disks_of(&self.me.name) {
            for ((_, list), frames) in outbox.peers.iter().filter(|((to, _), _)| *to == disk.id) {
                for chunk in frames.chunks(24) {
                    let frames = [&[Frame::voters(*list)][..], chunk].concat();
                    let datagram = DiskDatagram {
                        disk: disk.id,
                        node: self.me.id,
                        frames,
                    };
                    self.to_disks
                        .push((disk_socket::voter_path(&disk.name), datagram));
                }
            }
            outbox.peers.retain(|(to, _), _| *to != disk.id);
        }
    }

    /// Returns the datagrams to send to disks, each with its socket.
    pub fn take_disk_datagrams(&mut self) -> Vec<(PathBuf, DiskDatagram)> {
        std::mem::take(&mut self.to_disks)
    }
}
