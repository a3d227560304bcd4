//! Dispatches the frames of a decrypted message.

use super::{
    ClusterVoter, Outbox, Outgoing, execute_join_commands, execute_membership_commands,
    execute_voter_commands,
};
use hotspare_core::message::{FromVoter, Refusal, ToVoter, VoterMessage};
use hotspare_core::startup::VoterState;
use hotspare_core::{Ballot, NodeId, Timestamp};
use hotspare_os::prelude::*;
use hotspare_wire::{Frame, FrameBody, ResourceMessage};
use std::time::Duration;

const NO_BALLOT: Ballot = Ballot {
    counter: 0,
    node: NodeId(0),
    nonce: 0,
};

/// The reply to a lease client that is configured with a different voter list (V5).
const OTHER_VOTERS: FromVoter = FromVoter::Refused {
    ballot: NO_BALLOT,
    promised: NO_BALLOT,
    why: Refusal::OtherVoters,
    live: None,
};

/// The sender of a frame, and what the preceding frames have announced.
struct Origin {
    from: NodeId,
    from_client: bool,
    /// The digest of the sender's voter list.
    voters: Option<u64>,
    /// The digest of the resources that this frame covers.
    covers: Option<u64>,
}

impl ClusterVoter {
    /// Handles the frames of a lease client or a peer voter.
    pub(super) fn handle_frames(
        &mut self,
        now: Timestamp,
        from: NodeId,
        from_client: bool,
        frames: Vec<Frame>,
    ) -> Result<Vec<Outgoing>> {
        let mut outbox = Outbox::default();
        let mut voters = None;
        let mut next_covers = None;

        for frame in frames {
            let covers = next_covers.take();
            match frame.body {
                FrameBody::Voters(digest) => voters = Some(digest),
                FrameBody::Echo(_) if from_client => outbox.client(from).push(frame),
                FrameBody::Resources(ResourceMessage::Covers(digest)) => next_covers = Some(digest),
                FrameBody::Resources(ResourceMessage::Member(member)) => {
                    self.resources.add_member(from, frame.group, covers, member)
                }
                FrameBody::Resources(_) => {}
                FrameBody::Leave(leave) => self.on_dismissal(frame.group, from, leave),
                FrameBody::Reachability(message) => {
                    if let Some(monitor) = self.monitors.get_mut(&frame.group) {
                        monitor.receive(Duration::from_nanos(now.boot), from, message);
                    }
                }
                _ => {
                    let origin = Origin {
                        from,
                        from_client,
                        voters,
                        covers,
                    };
                    self.handle_group_frame(now, origin, frame, &mut outbox)?;
                }
            }
        }
        Ok(self.encrypt(now, outbox))
    }

    /// Records a report, or passes a message to the voter of its group if the voter lists match.
    fn handle_group_frame(
        &mut self,
        now: Timestamp,
        origin: Origin,
        Frame { group, body }: Frame,
        outbox: &mut Outbox,
    ) -> Result {
        let Origin {
            from, from_client, ..
        } = origin;
        if let FrameBody::Candidate(report) = &body {
            self.differences.record(
                from,
                now,
                !report.has_config(self.config.digest, self.config.settings),
            );
            if !from_client {
                self.problems.record(from, now, report.reasons.clone());
                self.changes.record(from, now, report.voter_change.clone());
            }
        }

        let Some(group_voter) = self.groups.get_mut(&group) else {
            return Ok(());
        };
        let is_candidate = group_voter
            .group
            .candidates
            .iter()
            .any(|name| NodeId::from_name(name) == from);
        if matches!(body, FrameBody::Report(_) | FrameBody::Candidate(_)) {
            if from_client && is_candidate {
                group_voter.reports.record(from, now, body);
            }
            return Ok(());
        }

        let admitted = match &body {
            FrameBody::PeerVoter(message) => {
                group_voter.membership.admits_peer(origin.voters, message)
            }
            _ => group_voter.membership.admits_client(now, origin.voters),
        };
        if !admitted && !from_client && self.config.voter_change.is_some() {
            return Ok(()); // Voters pass through the phases of a change at different times.
        }
        if !admitted || matches!(group_voter.state, VoterState::Refused) {
            // A client that sends no voter list is too old to understand this refusal.
            if from_client && origin.voters.is_some() {
                outbox.client(from).push(Frame {
                    group,
                    body: FrameBody::FromVoter(OTHER_VOTERS),
                });
            }
            if !matches!(group_voter.state, VoterState::Refused) && self.mismatched.insert(from) {
                let name = self.config.node_name(from);
                tracing::warn!(
                    "refusing to vote for {name}: its voter list differs. Compare the \
                     configuration on both nodes."
                );
            }
            return Ok(());
        }

        let skips_queue = matches!(body, FrameBody::ToVoter(ToVoter::Renew { .. }))
            && group_voter.effects.can_renew();
        match (body, &mut group_voter.state) {
            _ if group_voter.effects.is_full() && !skips_queue => {}
            (FrameBody::ToVoter(message), _) if group_voter.membership.defers(&message) => {}
            (FrameBody::ToVoter(message), VoterState::Voting(voter)) if from_client => {
                let replies = outbox.client(from);
                let is_holder = voter
                    .register()
                    .accepted
                    .is_some_and(|(_, value)| value.holder == from);
                // The voter grants nothing to any other node.
                if (is_candidate || is_holder)
                    && !self
                        .resources
                        .admit(now, from, group, origin.covers, &message, replies)
                {
                    return Ok(());
                }

                self.resources.persist(now)?;
                let commands = voter.handle_from(now, from, self.clients.standing(from), message);
                execute_voter_commands(&self.config, group_voter, now, commands);
            }
            (
                FrameBody::PeerVoter(VoterMessage::Recalled {
                    round,
                    stage,
                    register,
                    boot,
                }),
                VoterState::Joining(joining),
            ) if !from_client => {
                let commands = joining.on_recalled(from, round, stage, register, boot);
                execute_join_commands(group_voter, commands);
            }
            (
                FrameBody::PeerVoter(reply @ VoterMessage::Recalled { .. }),
                VoterState::Voting(voter),
            ) if !from_client => {
                let command = group_voter.membership.on_recalled(now, from, &reply, voter);
                execute_membership_commands(group_voter, now, command);
            }
            (FrameBody::PeerVoter(message), _) if !from_client => {
                if let Some(answer) = group_voter.answer_peer(&self.config, from, &message) {
                    group_voter.send_to_peer(from, answer);
                }
            }
            _ => {} // A voter does not reply until it has joined (V8).
        }
        outbox.collect(group_voter)
    }
}
