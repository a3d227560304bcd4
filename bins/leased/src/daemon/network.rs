//! Passes received datagrams to the groups, and sends the output of one loop iteration.

use super::{Daemon, Outgoing};
use crate::group::GroupDriver;
use crate::time::uptime;
use futures_util::FutureExt;
use hotspare_core::NodeId;
use hotspare_core::lease::Input;
use hotspare_core::message::FromVoter;
use hotspare_daemon::datagrams::UdpSockets;
use hotspare_daemon::routes::Routes;
use hotspare_daemon::{clock, identity};
use hotspare_wire::{Frame, FrameBody, StartMessage, decode, encode};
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
        let now = uptime();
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

            if from_voter && let FrameBody::Candidate(report) = body {
                self.voter_problems
                    .record(from, clock::now(), report.reasons);
                continue;
            }
            let Some(run) = self.groups.get_mut(&group) else {
                continue;
            };

            match body {
                FrameBody::Reachability(message) => {
                    run.outages.monitor.receive(now, from, message);
                }
                FrameBody::FromVoter(message) if from_voter => {
                    let timetable = run.config.timetable;
                    let vote = disk_test
                        .map(|disk| disk.with_round_trip(self.round_trips.median(from), timetable));
                    run.eligibility.record_vote(now, from, vote);
                    if let FromVoter::Renewed { lease, .. } = message {
                        run.eligibility.record_renewal(from, lease, timetable.lease);
                    }
                    self.input(group, Input::Voter { from, message }, out);
                }
                FrameBody::Resources(message) if from_voter => out
                    .voters
                    .entry(from)
                    .or_default()
                    .extend(run.coverage.on_message(from, message)),
                _ if from_voter => {}

                FrameBody::Peer(message) => self.input(group, Input::Peer { from, message }, out),
                FrameBody::Candidate(report) => {
                    run.timers.merge(&report.timers);
                    run.peers.record(from, clock::now(), *report);
                    self.input(group, Input::Tick, out);
                }
                FrameBody::Start(StartMessage::Progress(start)) => {
                    run.starts
                        .on_report(&self.config, from, &start, clock::now())
                }
                FrameBody::Start(StartMessage::Query) => {
                    if let Some(start) = run.start_here(clock::now()) {
                        let body = FrameBody::Start(StartMessage::Progress(start));
                        out.unbatched.push((from, Frame { group, body }));
                    }
                }
                FrameBody::Footprint(message) => {
                    run.footprint.receive(self.config.node_name(from), message)
                }
                FrameBody::Connections(range) => run.connections.update(range),
                _ => {}
            }
        }
    }

    pub(super) fn send(&mut self, out: Outgoing, socket: &mut UdpSockets) {
        let now = uptime();
        self.to_voters.refresh();
        self.to_peers.refresh();
        let mut send = |routes: &Routes, node, datagram: Vec<u8>| {
            socket.send(&datagram, routes.get(&node).map_or(&[], Vec::as_slice));
        };

        let list = [Frame::voters(identity::voter_list(&self.config).digest())];
        for (node, requests) in out.voters {
            // Datagrams hold an even number of frames, so each pair stays together.
            let mut frames: Vec<Frame> = requests
                .into_iter()
                .flat_map(|frame| [self.groups[&frame.group].coverage.digest_frame(), frame])
                .collect();
            frames.extend(self.round_trips.request(now, node));
            for chunk in frames.chunks(12) {
                for datagram in self
                    .voters
                    .send(now, node, encode(&[&list[..], chunk].concat()))
                {
                    send(&self.to_voters, node, datagram);
                }
            }
        }

        let unbatched = out
            .unbatched
            .into_iter()
            .map(|(node, frame)| (node, vec![frame]));
        for (node, frames) in out.peers.into_iter().chain(unbatched) {
            for chunk in frames.chunks(6) {
                for datagram in self.peers.send(now, node, encode(chunk)) {
                    send(&self.to_peers, node, datagram);
                }
            }
        }

        for frame in out.reports {
            let bytes = encode(&[frame]);
            for node in self.config.voter_ids() {
                if let Some(datagram) = self.voters.send_one_way(now, node, &bytes) {
                    send(&self.to_voters, node, datagram);
                }
            }
        }

        for frame in out.candidates {
            let candidates = &self.groups[&frame.group].config.candidates;
            let bytes = encode(&[frame]);
            for name in candidates.iter().filter(|name| **name != self.me.name) {
                let node = NodeId::from_name(name);
                if let Some(datagram) = self.peers.send_one_way(now, node, &bytes) {
                    send(&self.to_peers, node, datagram);
                }
            }
        }

        for (datagram, to) in out.raw {
            socket.send(&datagram, &to);
        }
    }
}
