//! Passes received datagrams to the groups, and sends the output of one loop iteration.

use super::{Daemon, Outgoing};
use crate::group::GroupDriver;
use futures_util::FutureExt;
use hotspare_core::NodeId;
use hotspare_core::lease::Input;
use hotspare_core::message::FromVoter;
use hotspare_daemon::datagrams::UdpSockets;
use hotspare_daemon::{clock, identity};
use hotspare_wire::{Frame, FrameBody, decode, encode};
use std::net::SocketAddr;
use std::time::Duration;

/// How long queued datagrams may delay the timers and the output of an iteration.
const DRAIN_TIME: Duration = Duration::from_millis(2);

impl Daemon {
    /// Handles the datagrams that are already queued. An iteration takes time for every group, so one iteration for each
    /// datagram would take quadratic time.
    pub(super) fn drain(
        &mut self,
        socket: &UdpSockets,
        buffer: &mut [u8; 2048],
        out: &mut Outgoing,
    ) -> std::io::Result<()> {
        let end = clock::now().plus(DRAIN_TIME);
        while !clock::now().any_past(end)
            && let Some((length, source)) = socket.receive(buffer).now_or_never().transpose()?
        {
            self.datagram(&buffer[..length], source, out);
        }
        Ok(())
    }

    pub(super) fn datagram(&mut self, datagram: &[u8], source: SocketAddr, out: &mut Outgoing) {
        let now = Duration::from_nanos(clock::now().boot);
        let from_voter = self.voters.owns(datagram);
        let (endpoint, routes) = if from_voter {
            (&mut self.voters, &mut self.to_voters)
        } else {
            (&mut self.peers, &mut self.to_peers)
        };
        let received = endpoint.receive_from(now, datagram, &|node| routes.classify(node, source));
        for (node, bytes) in received.send {
            out.raw.push((bytes, routes.for_reply(node, source)));
        }
        let Some((from, bytes)) = received.message else {
            return;
        };
        let frames = match decode(&bytes) {
            Ok(frames) => frames,
            Err(error) => {
                return tracing::warn!(
                    "cannot read a message from {}: {error}",
                    self.config.node_name(from)
                );
            }
        };
        if frames.iter().all(Frame::uses_cluster_link) {
            routes.learn(now, from, source);
        }
        self.handle_frames(now, from, from_voter, frames, out);
    }

    pub(super) fn handle_frames(
        &mut self,
        now: Duration,
        from: NodeId,
        from_voter: bool,
        frames: Vec<Frame>,
        out: &mut Outgoing,
    ) {
        let mut disk_test = None;
        for Frame { group, body } in frames {
            if let FrameBody::DiskTest(result) = body {
                disk_test = Some(result);
                continue;
            }
            if let FrameBody::Echo(sent) = body {
                self.round_trips.record(now, from, sent);
                continue;
            }
            // Most datagrams of an idle primary are renewals, or duplicates from a second link that were dropped above.
            let is_renewal = matches!(
                body,
                FrameBody::FromVoter(FromVoter::Renewed { granted: true, .. })
            );
            self.sweep_pending |= !(is_renewal
                && self
                    .groups
                    .get(&group)
                    .is_some_and(GroupDriver::is_stable_primary));
            let input = match body {
                FrameBody::FromVoter(message) if from_voter => {
                    let Some(run) = self.groups.get_mut(&group) else {
                        continue;
                    };
                    let round_trip = self.round_trips.median(from);
                    let vote = disk_test
                        .map(|disk| disk.with_round_trip(round_trip, run.config.timetable));
                    run.eligibility.evidence.record_reply(now, from, vote);
                    if let FromVoter::Renewed { lease, .. } = message {
                        run.eligibility.voter_budgets.record(
                            clock::now(),
                            from,
                            lease,
                            run.config.timetable.lease,
                        );
                    }
                    Input::Voter { from, message }
                }
                FrameBody::Peer(message) if !from_voter => Input::Peer { from, message },
                FrameBody::Start(word) if !from_voter => {
                    self.on_start_message(group, from, &word, out);
                    continue;
                }
                FrameBody::Candidate(report) if !from_voter => {
                    let Some(run) = self.groups.get_mut(&group) else {
                        continue;
                    };
                    run.eligibility.record_peer(from, *report);
                    Input::Tick
                }
                FrameBody::Candidate(report) => {
                    self.voter_problems
                        .record(from, clock::now(), report.reasons);
                    continue;
                }
                FrameBody::Resources(message) if from_voter => {
                    let Some(run) = self.groups.get_mut(&group) else {
                        continue;
                    };
                    out.voters
                        .entry(from)
                        .or_default()
                        .extend(run.on_resource_message(from, message));
                    continue;
                }
                FrameBody::Reachability(message) => {
                    if let Some(run) = self.groups.get_mut(&group) {
                        run.outages.monitor.receive(now, from, message);
                    }
                    continue;
                }
                FrameBody::Footprint(message) if !from_voter => {
                    self.on_footprint_message(group, from, message);
                    continue;
                }
                FrameBody::Connections(stretch) if !from_voter => {
                    if let Some(run) = self.groups.get_mut(&group) {
                        run.connections.update(stretch);
                    }
                    continue;
                }
                _ => continue,
            };
            self.input(group, input, out);
        }
    }

    pub(super) fn send(&mut self, mut out: Outgoing, socket: &mut UdpSockets) {
        let now = Duration::from_nanos(clock::now().boot);
        self.to_voters.refresh();
        self.to_peers.refresh();
        for (voter, frames) in &mut out.voters {
            // Datagrams hold an even number of frames, so each pair stays together.
            *frames = frames
                .drain(..)
                .flat_map(|frame| [self.groups[&frame.group].covers(), frame])
                .collect();
            frames.extend(self.round_trips.request(now, *voter));
        }
        let list = Frame::voters(identity::voter_list(&self.config).digest());
        for (frames, endpoint, routes, head) in [
            (
                out.voters,
                &mut self.voters,
                &self.to_voters,
                std::slice::from_ref(&list),
            ),
            (out.peers, &mut self.peers, &self.to_peers, &[]),
        ] {
            for (node, frames) in frames {
                for chunk in frames.chunks(if head.is_empty() { 6 } else { 12 }) {
                    for datagram in endpoint.send(now, node, encode(&[head, chunk].concat())) {
                        socket.send(&datagram, routes.get(&node).map_or(&[], Vec::as_slice));
                    }
                }
            }
        }
        for (node, frame) in out.unbatched {
            for datagram in self.peers.send(now, node, encode(&[frame])) {
                socket.send(
                    &datagram,
                    self.to_peers.get(&node).map_or(&[], Vec::as_slice),
                );
            }
        }
        for frame in out.reports {
            for node in self.config.voter_ids() {
                if let Some(datagram) =
                    self.voters
                        .send_one_way(now, node, &encode(std::slice::from_ref(&frame)))
                {
                    socket.send(
                        &datagram,
                        self.to_voters.get(&node).map_or(&[], Vec::as_slice),
                    );
                }
            }
        }
        for frame in out.candidates {
            let candidates = self
                .groups
                .get(&frame.group)
                .map_or(&[][..], |run| &run.config.candidates);
            for node in candidates
                .iter()
                .filter(|name| **name != self.me.name)
                .map(|name| NodeId::from_name(name))
            {
                if let Some(datagram) =
                    self.peers
                        .send_one_way(now, node, &encode(std::slice::from_ref(&frame)))
                {
                    socket.send(
                        &datagram,
                        self.to_peers.get(&node).map_or(&[], Vec::as_slice),
                    );
                }
            }
        }
        for (datagram, to) in out.raw {
            socket.send(&datagram, &to);
        }
    }
}
