//! Passes received datagrams to the groups, and sends the output of one loop iteration.

use super::{Daemon, Outgoing};
use crate::time::uptime;
use futures_util::FutureExt;
use hotspare_core::NodeId;
use hotspare_core::lease::Input;
use hotspare_core::message::FromVoter;
use hotspare_core::takeover::VoteEvidence;
use hotspare_daemon::datagrams::UdpSockets;
use hotspare_daemon::{clock, identity};
use hotspare_wire::{Batch, Frame, FrameBody, StartMessage, decode};
use std::net::SocketAddr;
use std::time::Duration;

/// How long queued datagrams may delay the timers and the output of an iteration.
const DRAIN_TIME: Duration = Duration::from_millis(20);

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
        if let Some(node) = received.outdated {
            identity::log_outdated(&self.config, node);
            // Only a response shows that the peer is running, because an initiation can be replayed.
            if !from_voter && !endpoint.is_addressed(datagram) {
                for run in self.groups.values_mut() {
                    run.eligibility.record_outdated_peer(node);
                }
            }
        }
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
        if frames.is_empty() || frames.iter().any(Frame::uses_cluster_link) {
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
        let mut disk_test = VoteEvidence::Untested;
        for Frame { group, body } in frames {
            if let FrameBody::DiskTest(result) = body {
                disk_test = result;
                continue;
            }
            if let FrameBody::Echo(sent) = body {
                self.round_trips.record(now, from, sent);
                continue;
            }

            if from_voter && let FrameBody::Candidate(report) = body {
                self.voter_problems
                    .record(from, clock::now(), report.reasons);
                self.voter_changes
                    .record(from, clock::now(), report.voter_change);
                continue;
            }
            let Some(run) = self.groups.get_mut(&group) else {
                continue;
            };

            match body {
                FrameBody::Reachability(message) => {
                    run.outages.monitor.receive(now, from, message);
                    self.flush_monitor(group, now, out);
                }
                FrameBody::FromVoter(message) if from_voter => {
                    let timetable = run.config.timetable;
                    let vote = disk_test.with_round_trip(self.round_trips.median(from), timetable);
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
                FrameBody::Leave(leave) if from_voter => {
                    self.input(group, Input::VoterLeaving { voter: from, leave }, out)
                }
                _ if from_voter => {}

                FrameBody::Peer(message) => self.input(group, Input::Peer { from, message }, out),
                FrameBody::Candidate(report) => {
                    let has_changed = run.peers.get(from) != Some(&report);
                    run.timers.merge(&report.timers);
                    run.peers.record(from, clock::now(), *report);
                    if has_changed {
                        self.sweeps.is_pending = true;
                        self.input(group, Input::Tick, out);
                    }
                }
                FrameBody::Start(StartMessage::Progress(start)) => {
                    run.starts
                        .on_report(&self.config, from, &start, clock::now())
                }
                FrameBody::Start(StartMessage::Query) => {
                    if let Some(start) = run.start_here(clock::now()) {
                        let body = FrameBody::Start(StartMessage::Progress(start));
                        out.peers
                            .entry(from)
                            .or_default()
                            .push(Frame { group, body });
                    }
                }
                FrameBody::Footprint(message) => {
                    run.footprint.receive(self.config.node_name(from), message)
                }
                FrameBody::Deployment(report) => {
                    run.deployment.receive(self.config.node_name(from), report)
                }
                FrameBody::Connections(range) => run.connections.update(range),
                _ => {}
            }
        }
    }

    pub(super) fn send(&mut self, mut out: Outgoing, socket: &mut UdpSockets) {
        let now = uptime();
        self.to_voters.refresh();
        self.to_peers.refresh();

        let head = [Frame::voters(identity::voter_list(&self.config).digest())];
        let voters = self.config.voter_ids();
        for (node, links) in self.to_voters.iter() {
            let requests = out.voters.remove(node).into_iter().flatten();
            let mut messages: Vec<Frame> = requests
                .flat_map(|frame| [self.groups[&frame.group].coverage.digest_frame(), frame])
                .collect();
            if !messages.is_empty() {
                messages.extend(self.round_trips.request(now, *node));
            }

            let mut reports = Vec::from_iter(out.voter_reports.get(node).into_iter().flatten());
            if voters.contains(node) {
                reports.extend(&out.reports);
            }
            let batch = Batch {
                head: &head,
                messages: &messages,
                reports: &reports,
            };
            for datagram in self.voters.send_batch(now, *node, batch) {
                socket.send(&datagram, links);
            }
        }

        for node in self.config.active_nodes().filter(|it| it.id != self.me.id) {
            let own = out.peer_reports.get(&node.id).into_iter().flatten();
            let common = out.candidates.iter().filter(|frame| {
                let group = &self.groups[&frame.group].config;
                group.candidates.contains(&node.name)
            });
            let batch = Batch {
                head: &[],
                messages: out.peers.get(&node.id).map_or(&[], Vec::as_slice),
                reports: &Vec::from_iter(own.chain(common)),
            };
            for datagram in self.peers.send_batch(now, node.id, batch) {
                socket.send(&datagram, &self.to_peers[&node.id]);
            }
        }

        for (datagram, to) in out.raw {
            socket.send(&datagram, &to);
        }
    }
}
