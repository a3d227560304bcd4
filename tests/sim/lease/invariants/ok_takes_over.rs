//! If a node's verdict on a group has been OK for the detection time, killing the primary leads to a takeover.
//!
//! Eligibility, placement and the assessment are the production code. The assessment is part of the `hotspare` command,
//! so `crates/status/src/tests/simulation.rs` there passes it in. What the daemons observe on their hosts is modelled: the results
//! of checks, disk tests and fence tests, the round trips, and the delivery of reports.
//!
//! The check destroys the cluster, so it has runs of its own, with faults that never heal.

mod placement;

use crate::Profile;
use crate::cluster::{SimEvent, World, id, index};
use crate::node::{ms, span};
use hotspare_core::NodeId;
use hotspare_core::eligibility::{
    CandidateCondition, Cause, Reason, is_eligible, lease_causes, restriction,
};
use hotspare_core::lease::{Input, PhaseName, Status};
use hotspare_core::message::{FromVoter, ToVoter};
use hotspare_core::takeover::{DISK_TEST_INTERVAL, Evidence, FenceEvidence, VoteEvidence};
use hotspare_wire::{FrameBody, decode};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What a candidate reports about one group.
pub struct CandidateView {
    pub status: Status,
    pub condition: CandidateCondition,
    pub reasons: Vec<Reason>,
    pub evidence: Evidence,
}

/// The reports that reach one node, by group and candidate.
pub struct NodeView {
    pub node: usize,
    pub groups: Vec<Vec<Option<CandidateView>>>,
}

/// What was predicted for the death of the primary, and what happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trial {
    /// The faults and the history of the group, for the report of a failure.
    pub details: String,
    pub was_ok: bool,
    pub took_over: bool,
}

/// A cluster with faults that a running primary need not notice.
struct LatentFaults {
    world: World,
    read_only: Vec<usize>,
    dead: Vec<usize>,
    /// A node whose packets to other nodes are late, and by how much.
    distant: Option<(usize, Duration)>,
    /// The times at which such packets arrive.
    delayed: BTreeSet<u64>,
    failed_check: Vec<usize>,
    fence_is_broken: bool,
    /// When the disk and fence tests notice their faults.
    tested_at: u64,
    rooms: BTreeMap<NodeId, usize>,
    /// Each node and group that lacks room, and since when the group has been down for that reason.
    full: BTreeMap<(usize, usize), u64>,
}

/// Injects latent faults, asks `is_ok` about every node's view and kills the primary of the first group. Returns a
/// trial for each group that ran there. All candidates but the first have this `room`.
pub fn trial(
    profile: &Profile,
    room: Option<usize>,
    seed: u64,
    is_ok: &mut dyn FnMut(&NodeView) -> Vec<bool>,
) -> Vec<Trial> {
    let mut world = World::new(profile.clone(), seed, false);
    world.faults_on = false;
    let mut cluster = LatentFaults {
        world,
        read_only: Vec::new(),
        dead: Vec::new(),
        distant: None,
        delayed: BTreeSet::new(),
        failed_check: Vec::new(),
        fence_is_broken: false,
        tested_at: 0,
        rooms: (1..profile.candidates)
            .filter_map(|node| Some((id(node), room?)))
            .collect(),
        full: BTreeMap::new(),
    };
    let lease = span(profile.lease);
    cluster.play(ms(20_000));
    (0..=seed % 3).for_each(|_| cluster.inject());
    let detected = cluster.world.now + span(DISK_TEST_INTERVAL) + 2 * lease;
    let mut was_ok = vec![vec![true; profile.groups]; profile.voters];
    while cluster.world.now < detected {
        cluster.play(lease / 4);
        for (node, groups) in was_ok
            .iter_mut()
            .enumerate()
            .filter(|(_, groups)| groups.contains(&true))
        {
            groups
                .iter_mut()
                .zip(is_ok(&cluster.view(node)))
                .for_each(|(so_far, now)| *so_far &= now);
        }
    }
    let Some(primary) = cluster.primary(0) else {
        return Vec::new();
    };
    let groups: Vec<usize> = (0..profile.groups)
        .filter(|group| cluster.primary(*group) == Some(primary))
        .collect();
    cluster.kill(primary);
    // The model's fence agent takes up to seven leases.
    let deadline =
        cluster.world.now + lease * if profile.fence_votes { 10 } else { 3 } + ms(10_000);
    // With `room`, a group may move once more before the deadline.
    while (room.is_some() || groups.iter().any(|group| cluster.primary(*group).is_none()))
        && cluster.world.now < deadline
    {
        cluster.play(lease / 4);
    }
    // The successor must also keep its lease.
    let term = |cluster: &LatentFaults, group: usize| {
        Some((cluster.primary(group)?, cluster.world.acquired[group].len()))
    };
    let terms: Vec<_> = (0..profile.groups)
        .map(|group| term(&cluster, group))
        .collect();
    cluster.play(lease * 3);
    let trial = |group: usize| Trial {
        details: cluster.describe(group),
        was_ok: was_ok.iter().any(|groups| groups[group]),
        took_over: terms[group].is_some() && terms[group] == term(&cluster, group),
    };
    groups.into_iter().map(trial).collect()
}

impl LatentFaults {
    fn inject(&mut self) {
        let world = &mut self.world;
        let [one, other] = [(); 2].map(|()| world.rng.below(world.nodes.len() as u64) as usize);
        self.tested_at = world.now + world.rng.below(span(DISK_TEST_INTERVAL));
        match world.rng.below(18) {
            0..=3 => world.cut[one][other] = true,
            4 | 5 => (world.cut[one][other], world.cut[other][one]) = (true, true),
            6..=8 => self.read_only.push(one),
            9 => self.fence_is_broken = true,
            10 => world.lease(one, 0, Input::Pause(true)),
            11 => world.lease(one, 0, Input::Uplink(false)),
            12 => {
                self.failed_check.push(one);
                self.restrict(one, 0);
            }
            13 | 14 => self.distant = Some((one, world.profile.lease / [24, 8, 8][other % 3])),
            15 => self.kill(one),
            // A candidate keeps its quorum, but only with the vote of the first node.
            _ => (world.profile.candidates..world.nodes.len())
                .for_each(|voter| world.cut[one][voter] = true),
        }
    }

    fn describe(&self, group: usize) -> String {
        let LatentFaults {
            world,
            dead,
            read_only,
            distant,
            failed_check,
            ..
        } = self;
        let pairs = (0..world.nodes.len())
            .flat_map(|from| (0..world.nodes.len()).map(move |to| (from, to)));
        let cut: Vec<_> = pairs.filter(|(from, to)| world.cut[*from][*to]).collect();
        let holders: Vec<_> = world.acquired[group]
            .iter()
            .map(|(node, _, at)| (node, at / ms(1)))
            .collect();
        format!(
            "group {group}: dead {dead:?}, read-only {read_only:?}, distant {distant:?}, failed check {failed_check:?}, \
             cut {cut:?}, acquired by node and at ms {holders:?}"
        )
    }

    fn kill(&mut self, node: usize) {
        self.dead.push(node);
        self.world.power_off(node);
    }

    fn primary(&self, group: usize) -> Option<usize> {
        (0..self.world.profile.candidates)
            .find(|node| self.world.nodes[*node].serves(group, &self.world.units))
    }

    /// Returns the reasons that do not follow from the lease.
    fn observed_reasons(&self, node: usize, group: usize) -> Vec<Reason> {
        let failed =
            (group == 0 && self.failed_check.contains(&node)).then_some(Cause::CheckFailed);
        let full = self
            .full
            .contains_key(&(node, group))
            .then_some(Cause::Full);
        failed
            .into_iter()
            .chain(full)
            .map(|cause| Reason::new(cause, ""))
            .collect()
    }

    fn restrict(&mut self, node: usize, group: usize) {
        self.world.lease(
            node,
            group,
            Input::Restriction(restriction(&self.observed_reasons(node, group))),
        );
    }

    fn candidate(&self, node: usize, group: usize) -> Option<CandidateView> {
        let status = self.world.nodes[node].parts[group].lease.as_ref()?.status();
        let mut reasons = self.observed_reasons(node, group);
        reasons.extend(lease_causes(&status).map(|cause| Reason::new(cause, "")));
        let condition = match status.phase {
            PhaseName::Held if status.role_up => CandidateCondition::Primary,
            PhaseName::Held | PhaseName::Confirming => CandidateCondition::Starting,
            PhaseName::Watching | PhaseName::Bidding if is_eligible(&status, &reasons) => {
                CandidateCondition::Ready
            }
            PhaseName::Watching | PhaseName::Bidding => CandidateCondition::Unready,
            _ => CandidateCondition::Stopping,
        };
        Some(CandidateView {
            evidence: self.evidence(node, &status),
            status,
            condition,
            reasons,
        })
    }

    fn view(&self, node: usize) -> NodeView {
        let World { profile, cut, .. } = &self.world;
        let arrives =
            |from: usize| !self.dead.contains(&node) && (from == node || !cut[from][node]);
        let reports = |group| {
            (0..profile.candidates)
                .map(|from| self.candidate(from, group).filter(|_| arrives(from)))
                .collect()
        };
        NodeView {
            node,
            groups: (0..profile.groups).map(reports).collect(),
        }
    }

    fn delay(&self, from: usize, to: usize) -> Duration {
        self.distant
            .filter(|(node, _)| *node == from && from != to)
            .map_or(Duration::ZERO, |(_, delay)| delay)
    }

    fn evidence(&self, node: usize, status: &Status) -> Evidence {
        let is_tested = self.world.now >= self.tested_at;
        let disk = |voter| match is_tested && self.read_only.contains(&index(voter)) {
            true => VoteEvidence::WriteFailed { errno: 30 },
            false => VoteEvidence::Written { ms: 1 },
        };
        let vote = |voter| {
            let round_trip = self.delay(node, index(voter)) + self.delay(index(voter), node);
            disk(voter).with_round_trip(round_trip, self.world.timetable(node))
        };
        let votes = status
            .voters
            .iter()
            .map(|voter| (voter.node, VoteEvidence::of(voter, Some(vote(voter.node)))));
        let fence = if is_tested && self.fence_is_broken {
            FenceEvidence::Failed
        } else {
            FenceEvidence::Passed
        };
        Evidence {
            votes: votes.collect(),
            fence: Some(fence),
        }
    }

    fn play(&mut self, duration: u64) {
        let end = self.world.now + duration;
        while !self.rooms.is_empty() && self.world.now < end {
            (0..self.world.profile.candidates).for_each(|node| self.update_placement(node));
            self.play_until(end.min(self.world.now + ms(50)));
        }
        self.play_until(end);
    }

    fn play_until(&mut self, end: u64) {
        while let Some(mut event) = self.world.advance(end) {
            match &mut event {
                SimEvent::PowerOn(node) if self.dead.contains(node) => continue,
                SimEvent::Deliver {
                    from, to, packet, ..
                } if self.needs_read_only_disk(*from, *to, packet) => continue,
                SimEvent::Deliver { from, to, .. }
                    if !self.delay(*from, *to).is_zero()
                        && !self.delayed.contains(&self.world.now) =>
                {
                    let arrival = self.world.now + span(self.delay(*from, *to));
                    self.delayed.insert(arrival);
                    self.world.at(arrival, event);
                    continue;
                }
                SimEvent::FenceAction { outcome, .. } => {
                    *outcome = if self.fence_is_broken { 0 } else { 2 }
                }
                _ => {}
            }
            self.world.apply(event);
            super::check(&mut self.world);
        }
        self.world.now = end;
    }

    /// A voter that cannot write still renews leases, but neither promises nor accepts.
    fn needs_read_only_disk(&self, from: usize, to: usize, packet: &[u8]) -> bool {
        decode(packet)
            .expect("the packet is valid")
            .iter()
            .any(|frame| match frame.body {
                FrameBody::FromVoter(FromVoter::Promise { .. }) => self.read_only.contains(&from),
                FrameBody::ToVoter(ToVoter::Accept { .. }) => self.read_only.contains(&to),
                _ => false,
            })
    }
}
