//! The simulated cluster: its nodes, network and event queue.

use crate::leased::{notice_gate, overdue};
use crate::node::{Node, ms};
use crate::profile::Profile;
use crate::role::Step;
use crate::run::Stats;
use crate::systemd::Unit;
use crate::units::Units;
use crate::voter_change::ChangeHistory;
use hotspare_core::lease::{Command, Event as CoreEvent, Input, LeaseTerm, PhaseName, Request};
use hotspare_core::message::{FenceProof, ToVoter};
use hotspare_core::rng::Rng;
use hotspare_core::{Ballot, GroupId, LeaseRecord, NodeId, Timetable};
use hotspare_wire::{Frame, FrameBody, decode, encode};
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

/// A scheduled event.
#[derive(Clone, Debug)]
pub enum SimEvent {
    /// A packet arrives; it belongs to the session between two boots.
    Deliver {
        from: usize,
        to: usize,
        boots: (u64, u64),
        packet: Vec<u8>,
    },
    WakeLease(usize, usize),
    WakeVoter(usize, usize),
    Unit {
        node: usize,
        group: usize,
        unit: Unit,
        boot: u64,
        serial: u64,
        step: Step,
    },
    Paths {
        node: usize,
        group: usize,
        boot: u64,
    },
    Give {
        node: usize,
        group: usize,
        boot: u64,
    },
    CheckFailedUnits {
        node: usize,
        group: usize,
        boot: u64,
    },
    GatePolls {
        node: usize,
        group: usize,
        serial: u64,
    },
    Fault,
    /// An operator replaces a voter whose register was rejected.
    ReplaceVoter(usize),
    /// An operator returns a node without a role to standby.
    Rejoin {
        node: usize,
        group: usize,
        boot: u64,
    },
    /// An operator requests the role for a node that is backing off while the group has no primary.
    OperatorHelps {
        node: usize,
        group: usize,
    },
    Resume {
        node: usize,
        group: usize,
    },
    Everyday,
    PowerOn(usize),
    /// The primary's volume runs one step.
    Write {
        node: usize,
        group: usize,
        boot: u64,
    },
    Data {
        from: usize,
        to: usize,
        group: usize,
        boots: (u64, u64),
        frame: crate::data::Frame,
    },
    /// A fence agent is done.
    FenceAction {
        by: usize,
        boot: u64,
        group: usize,
        target: FenceProof,
        outcome: u64,
    },
    FenceResult {
        by: usize,
        boot: u64,
        group: usize,
        target: FenceProof,
        proven: bool,
    },
    StartLease {
        node: usize,
        boot: u64,
    },
    StartVoter {
        node: usize,
        boot: u64,
    },
    /// A configuration change adds volumes to the groups.
    DataComes {
        node: usize,
    },
    /// The operator takes a step in changing the voters.
    Operate,
    Heal,
}

/// A cluster at an instant.
pub struct World {
    pub profile: Profile,
    pub now: u64,
    pub rng: Rng,
    pub units: Rc<Units>,
    /// Whether gates may wait for a lease that was announced.
    pub prepares: bool,
    pub nodes: Vec<Node>,
    /// `cut[a][b]`: what a sends does not reach b.
    pub cut: Vec<Vec<bool>>,
    queue: BinaryHeap<Reverse<(u64, u64)>>,
    /// Events in the order of scheduling. A processed event is `None` until it reaches the front.
    pending: VecDeque<Option<SimEvent>>,
    /// How many have left `pending`.
    past: u64,
    pub faults_on: bool,
    pub stats: Stats,
    /// The trace of the run, if tracing is enabled.
    pub trace: Option<Vec<String>>,
    pub recorder: Option<crate::recorder::Recorder>,
    /// Every lease term that was acquired, for each group.
    pub acquired: Vec<Vec<crate::invariants::no_churn::Acquired>>,
    pub ledger: Vec<crate::invariants::chosen_once::Ledger>,
    pub proposals: Vec<crate::invariants::proposed_once::Proposals>,
    /// The latest proposal, for the impostor fault.
    pub last_accept: Option<(usize, Ballot, LeaseRecord)>,
    /// Incarnations that are proven to have been fenced.
    pub proofs: std::collections::BTreeSet<FenceProof>,
    pub acknowledged: Vec<crate::data::Acknowledged>,
    /// The ID of the last write.
    pub written: u64,
    /// The voter whose disk is permanently corrupt, if any.
    pub corrupted: Option<usize>,
    pub changes: ChangeHistory,
    depth: u32,
}

impl World {
    pub fn new(profile: Profile, seed: u64, trace: bool) -> World {
        let mut rng = Rng::new(seed);
        let n = profile.voters;
        let groups = profile.groups;
        let units = Rc::new(Units::load(seed % 4 != 3));
        let mut nodes: Vec<Node> = (0..n)
            .map(|i| Node::new(id(i), i < profile.candidates, groups, &units, &mut rng))
            .collect();
        let changes = ChangeHistory::new(n, if profile.changes { 3 } else { n });
        for node in &mut nodes {
            (node.voters, node.data) = (
                changes.latest().voters.clone(),
                profile.data && !profile.data_later,
            );
        }
        let ledger = (0..groups)
            .map(|_| crate::invariants::chosen_once::Ledger::default())
            .collect();
        let proposals = (0..groups)
            .map(|_| crate::invariants::proposed_once::Proposals::default())
            .collect();
        let mut world = World {
            prepares: (seed / 4).is_multiple_of(2),
            profile,
            now: 0,
            rng,
            units,
            nodes,
            cut: vec![vec![false; n]; n],
            queue: BinaryHeap::new(),
            pending: VecDeque::new(),
            past: 0,
            faults_on: true,
            stats: Stats::default(),
            trace: trace.then(Vec::new),
            recorder: None,
            acquired: vec![Vec::new(); groups],
            ledger,
            proposals,
            last_accept: None,
            proofs: Default::default(),
            acknowledged: (0..groups).map(|_| Default::default()).collect(),
            written: 0,
            corrupted: None,
            changes,
            depth: 0,
        };
        for node in 0..n {
            let at = world.rng.below(ms(3000));
            world.at(at, SimEvent::PowerOn(node));
        }
        world
    }

    /// The timetable in `node`'s configuration.
    pub fn timetable(&self, node: usize) -> Timetable {
        Timetable::new(if self.nodes[node].new_config {
            self.longest_lease()
        } else {
            self.profile.lease
        })
    }

    /// Returns the longest lease duration in any node's configuration.
    pub fn longest_lease(&self) -> Duration {
        self.profile.lease * 3
    }

    pub fn at(&mut self, when: u64, what: SimEvent) {
        let order = self.past + self.pending.len() as u64;
        self.queue.push(Reverse((when.max(self.now), order)));
        self.pending.push_back(Some(what));
    }

    pub fn log(&mut self, text: impl FnOnce() -> String) {
        let now = self.now;
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{:>10.3} ms  {}", now as f64 / 1e6, text()));
        }
    }

    /// Removes the next event from the queue and advances time to it.
    pub fn advance(&mut self, until: u64) -> Option<SimEvent> {
        let Reverse((when, order)) = *self.queue.peek()?;
        if when > until {
            self.now = until;
            return None;
        }
        self.queue.pop();
        self.now = when;
        let place = usize::try_from(order - self.past).expect("it is still there");
        let what = self.pending[place].take();
        while self.pending.front().is_some_and(Option::is_none) {
            self.pending.pop_front();
            self.past += 1;
        }
        what
    }

    pub fn apply(&mut self, what: SimEvent) {
        match what {
            SimEvent::Deliver {
                from,
                to,
                boots,
                packet,
            } => self.deliver(from, to, boots, &packet),
            SimEvent::WakeLease(node, group)
                if self.nodes[node].parts[group].lease_wake == self.now =>
            {
                let goes_on = self.nodes[node]
                    .stopped_until
                    .max(self.nodes[node].asleep_until);
                if self.now < goes_on {
                    return self.wake_lease_at(node, group, goes_on + 1);
                }
                self.lease(node, group, Input::Tick);
            }
            // One timer serves all groups of an arbiter: a tick that is early for a group is no harm.
            SimEvent::WakeVoter(node, group)
                if self.nodes[node].parts[group].voter_wake == self.now =>
            {
                // No lease client addresses a voter that is not in its list yet, so only the timer can wake it.
                let resumes = self.nodes[node].asleep_until;
                if self.now < resumes && self.nodes[node].parts[group].membership.is_some() {
                    return self.wake_voter_at(node, group, resumes + 1);
                }
                (0..self.profile.groups).for_each(|group| self.voter(node, group, None));
            }
            SimEvent::WakeLease(..) | SimEvent::WakeVoter(..) => {}
            SimEvent::Unit {
                node,
                group,
                unit,
                boot,
                serial,
                step,
            } => {
                self.unit((node, group), unit, (boot, serial), step);
            }
            SimEvent::Paths { node, group, boot } => self.paths(node, group, boot),
            SimEvent::Give { node, group, boot } => self.give(node, group, boot),
            SimEvent::GatePolls {
                node,
                group,
                serial,
            } => self.gate_polls(node, group, serial),
            SimEvent::Fault => crate::faults::inject(self),
            SimEvent::Rejoin { node, group, boot } => {
                if self.nodes[node].boot == boot {
                    crate::faults::rejoin(self, node, group);
                }
            }
            SimEvent::ReplaceVoter(node) => {
                // Replacing a voter online is safe only if clocks stay within the drift bound.
                if self.corrupted == Some(node)
                    && self.others_vote(node)
                    && self.profile.clocks_hold()
                {
                    self.replace_voter(node);
                    crate::faults::restart_voter(self, node);
                }
            }
            SimEvent::CheckFailedUnits { node, group, boot } => {
                self.scan_failed_units((node, group), boot)
            }
            SimEvent::OperatorHelps { node, group } => {
                let is_primary = |node: &Node| node.parts[group].phase() == Some(PhaseName::Held);
                let backs_off = self.nodes[node].parts[group].backoff_until > self.now;
                if backs_off && !self.nodes.iter().any(is_primary) {
                    self.operator_asks(node, group, None);
                }
            }
            SimEvent::Resume { node, group } => self.lease(node, group, Input::Pause(false)),
            SimEvent::Everyday => crate::faults::routine_operation(self),
            SimEvent::PowerOn(node) => self.power_on(node),
            SimEvent::Write { node, group, boot } => self.write(node, group, boot),
            SimEvent::Data {
                from,
                to,
                group,
                boots,
                frame,
            } => self.data((from, to), group, boots, frame),
            SimEvent::FenceAction {
                by,
                boot,
                group,
                target,
                outcome,
            } => self.fence_action((by, boot), group, target, outcome),
            SimEvent::FenceResult {
                by,
                boot,
                group,
                target,
                proven,
            } => {
                self.report_fence_result((by, boot), group, target, proven);
            }
            SimEvent::StartLease { node, boot } => self.start_lease(node, boot),
            SimEvent::DataComes { node } => {
                self.nodes[node].data = true;
                crate::faults::restart_lease(self, node);
            }
            SimEvent::StartVoter { node, boot } => self.start_voter(node, boot),
            SimEvent::Operate => self.operate(),
            SimEvent::Heal => {
                self.cut.iter_mut().flatten().for_each(|cut| *cut = false);
                self.log(|| "the network heals".into());
            }
        }
    }

    fn deliver(&mut self, from: usize, to: usize, boots: (u64, u64), packet: &[u8]) {
        // A datagram of another boot's session does not decrypt.
        if (self.nodes[from].boot, self.nodes[to].boot) != boots || !self.nodes[to].runs(self.now) {
            return;
        }
        let sender = self.nodes[from].id;
        let mut named = None;
        for frame in decode(packet).expect("the codec decodes its own output") {
            if let FrameBody::Voters(list) = frame.body {
                named = Some(list);
                continue;
            }
            let group = usize::try_from(frame.group.0).expect("few groups");
            if !self.agrees(to, named, (sender, group), &frame.body) {
                continue;
            }
            match frame.body {
                FrameBody::Voters(_) | FrameBody::DiskTest(_) | FrameBody::Echo(_) => {}
                FrameBody::ToVoter(message) => {
                    self.voter(to, group, Some((sender, message)));
                    if self.faults_on && self.rng.one_in(50) {
                        self.voter(to, group, None);
                    }
                    if let ToVoter::Accept { ballot, value } = message {
                        self.last_accept = Some((group, ballot, value));
                    }
                }
                FrameBody::PeerVoter(message) => self.peer_voter(to, group, sender, message),
                FrameBody::FromVoter(message) => self.lease(
                    to,
                    group,
                    Input::Voter {
                        from: sender,
                        message,
                    },
                ),
                FrameBody::Peer(message) => {
                    self.lease(
                        to,
                        group,
                        Input::Peer {
                            from: sender,
                            message: message.clone(),
                        },
                    );
                    crate::invariants::later_epoch_stops::check(self, to, group, &message);
                }
                FrameBody::Start(_)
                | FrameBody::Report(_)
                | FrameBody::Candidate(_)
                | FrameBody::Reachability(_)
                | FrameBody::Leave(_)
                | FrameBody::Footprint(_)
                | FrameBody::Deployment(_)
                | FrameBody::Resources(_)
                | FrameBody::Connections(_) => {} // informational only
            }
        }
    }

    pub fn send(&mut self, from: usize, to: NodeId, group: usize, body: FrameBody) {
        self.record_message(from, to, group, &body);
        let to = index(to);
        if self.is_lost(from, to) {
            return;
        }
        let boots = (self.nodes[from].boot, self.nodes[to].boot);
        // Every request to a voter identifies the sender's voter list.
        let names = matches!(body, FrameBody::ToVoter(_) | FrameBody::PeerVoter(_));
        let list = names.then(|| Frame::voters(self.named_list(from, group, &body)));
        let frames = list.into_iter().chain([Frame {
            group: GroupId(group as u64),
            body,
        }]);
        let packet = encode(&frames.collect::<Vec<_>>());
        let copies = if self.faults_on && self.rng.one_in(50) {
            2
        } else {
            1
        };
        for _ in 0..copies {
            let delay = self.delay();
            let packet = packet.clone();
            self.at(
                self.now + delay,
                SimEvent::Deliver {
                    from,
                    to,
                    boots,
                    packet,
                },
            );
        }
    }

    fn is_lost(&mut self, from: usize, to: usize) -> bool {
        let lossy = self.faults_on && from != to && self.profile.loss_one_in > 0;
        from != to && (self.cut[from][to] || (lossy && self.rng.one_in(self.profile.loss_one_in)))
    }

    fn delay(&mut self) -> u64 {
        let delay = 50_000 + self.rng.below(1_000_000);
        if self.faults_on && self.rng.one_in(30) {
            return self.rng.below(crate::node::span(self.profile.lease));
        }
        delay
    }

    /// Returns the latency of a packet, or `None` if it is lost.
    pub fn latency(&mut self, from: usize, to: usize) -> Option<u64> {
        (!self.is_lost(from, to)).then(|| self.delay())
    }

    pub fn lease(&mut self, node: usize, group: usize, input: Input) {
        let now = self.now;
        let units = self.units.clone();
        let input_is_claim = matches!(input, Input::Claimed(_));
        let uplinks = self.profile.uplinks;
        let state = &mut self.nodes[node];
        let uplink = uplinks.then_some(state.uplink);
        if !state.runs(now) || now < state.stopped_until {
            return; // a stopped process drops its input
        }
        let stamp = state.clock.read(now);
        let part = &mut state.parts[group];
        // systemd eventually reports the target's state, even if the daemon was stopped when it changed.
        let standby = part.standby_input(&units);
        notice_gate(part, &units, stamp);
        let overdue = overdue(part, stamp);
        let Some(lease) = &mut part.lease else { return };
        part.named = lease.phase() == PhaseName::Confirming;
        part.held = matches!(lease.phase(), PhaseName::Held | PhaseName::Yielding);
        let mut commands = lease.handle(stamp, standby);
        // A gate that hung up while the daemon was stopped is noticed when it goes on.
        commands.extend(lease.handle(stamp, Input::GateWaiting(part.shell.waiting.is_some())));
        // Uplink results stay queued in the socket while the daemon is stopped or suspended.
        if let Some(there) = uplink {
            commands.extend(lease.handle(stamp, crate::faults::impairment(node, there)));
        }
        if let Some((incarnation, how)) = part.proof.filter(|_| lease.phase() == PhaseName::Lost) {
            // The proof is a file in /run: the daemon finds it even if it was stopped when the gate left it.
            commands.extend(lease.handle(stamp, Input::StopProof { incarnation, how }));
        }
        if let Some(overdue) = overdue {
            commands.extend(lease.handle(stamp, overdue));
        }
        commands.extend(lease.handle(stamp, input));
        let mut wake = lease.wake_at();
        crate::invariants::claimed_or_released::check(part, now, input_is_claim);
        if !part.shell.attached && part.claim.is_some() {
            wake = wake.min(stamp.boot + ms(200)); // the loop turns twice a second at least
        }
        let wake = state.clock.true_time_of(wake);
        self.wake_lease_at(node, group, wake);
        self.depth += 1;
        assert!(
            self.depth < 60,
            "the daemons exchange inputs in an endless loop"
        );
        for command in commands {
            self.execute(node, group, command);
        }
        self.depth -= 1;
        let units = self.units.clone();
        let part = &mut self.nodes[node].parts[group];
        part.could = part.could_take_over(&units);
    }

    pub fn wake_lease_at(&mut self, node: usize, group: usize, when: u64) {
        let when = when.max(self.now + 1_000); // no timer fires twice without time passing
        self.nodes[node].parts[group].lease_wake = when;
        self.at(when, SimEvent::WakeLease(node, group));
    }

    pub fn wake_voter_at(&mut self, node: usize, group: usize, when: u64) {
        let when = when.max(self.now + 1_000);
        self.nodes[node].parts[group].voter_wake = when;
        self.at(when, SimEvent::WakeVoter(node, group));
    }

    fn execute(&mut self, node: usize, group: usize, command: Command) {
        if !self.nodes[node].powered {
            return;
        }
        match command {
            Command::ToVoter { to, message } => {
                crate::invariants::proof_first::check(self, node, group, &message);
                if let ToVoter::Accept { ballot, value } = message {
                    let chosen = self.ledger[group].is_chosen(value);
                    self.proposals[group].note(ballot, value, chosen);
                }
                self.send(node, to, group, FrameBody::ToVoter(message));
            }
            Command::ToPeer { to, message } => self.send(node, to, group, FrameBody::Peer(message)),
            Command::Publish(lease_term) => {
                crate::invariants::deadline_is_granted::check(self, node, group, &lease_term);
                let part = &mut self.nodes[node].parts[group];
                // The lease page identifies the holder. A restarted daemon must query the in-sync set again.
                let value = LeaseRecord::lease_term(
                    lease_term.value.epoch,
                    lease_term.value.holder,
                    lease_term.value.incarnation,
                );
                part.show(LeaseTerm {
                    value,
                    ..lease_term
                });
                part.take &= lease_term.held;
                part.ordered &= lease_term.held;
            }
            // A waiting gate will be notified, and its target is already starting.
            Command::StartPrimary if self.nodes[node].parts[group].shell.waiting.is_some() => {}
            Command::CancelPrestart => {
                let part = &mut self.nodes[node].parts[group];
                (part.take, part.ordered) = (false, false);
            }
            Command::StartPrimary | Command::PrestartRole => {
                let part = &mut self.nodes[node].parts[group];
                part.take = true;
                part.prepared |= command == Command::PrestartRole;
                part.ordered |= command == Command::PrestartRole;
                let boot = self.nodes[node].boot;
                let delay = self.rng.below(ms(5));
                self.at(self.now + delay, SimEvent::Paths { node, group, boot });
            }
            Command::StartStandby => {
                let boot = self.nodes[node].boot;
                let delay = self.rng.below(ms(5));
                self.at(self.now + delay, SimEvent::Give { node, group, boot });
            }
            Command::Answer { request, verdict } => {
                self.stats.answers += 1;
                self.answered(node, group, request, verdict);
            }
            Command::CheckFailedUnits => {
                let boot = self.nodes[node].boot;
                let delay = self.rng.below(ms(50));
                self.at(
                    self.now + delay,
                    SimEvent::CheckFailedUnits { node, group, boot },
                );
            }
            Command::Copies(copies) => self.copies(node, group, copies),
            Command::Fence(target) => self.start_fence(node, group, target),
            Command::PersistPause(pause) => self.nodes[node].parts[group].pause = pause,
            Command::PersistPin(_) => unreachable!("no profile pins a primary"),
            Command::Journal(event) => self.journal(node, group, event),
        }
    }

    fn journal(&mut self, node: usize, group: usize, event: CoreEvent) {
        self.log(|| format!("node {node}.{group}: {event:?}"));
        match event {
            CoreEvent::Acquired { epoch, .. } => {
                self.stats.acquisitions += 1;
                let value = self.nodes[node].parts[group]
                    .page
                    .expect("the page is published before the event")
                    .value;
                assert_eq!(value.epoch, epoch);
                crate::invariants::epochs_grow::check(&self.acquired[group], value);
                crate::invariants::only_eligible_acquire::check(self, node, group);
                self.ledger[group].check_holds(value);
                crate::invariants::no_acked_write_lost::check_copy(self, node, group);
                self.acquired[group].push((node, value, self.now));
                crate::invariants::no_churn::check(self, group);
                let part = &mut self.nodes[node].parts[group];
                part.untaken_since = Some(self.now);
                if std::mem::take(&mut part.asked) {
                    part.backoff_until = 0; // an operator's request ends the backoff
                }
            }
            CoreEvent::Readopted { .. } => {
                let part = &self.nodes[node].parts[group];
                let over = part.proof.map(|(incarnation_id, _)| incarnation_id)
                    == part.page.map(|page| page.value.incarnation);
                assert!(
                    !over,
                    "resumes_live_terms_only: node {node} resumes a lease term that has a stop proof"
                );
                assert!(
                    !self.nodes[node].past_belief(group, self.now),
                    "resumes_live_terms_only: node {node}, past U"
                );
            }
            CoreEvent::Paused => self.nodes[node].parts[group].paused = true,
            CoreEvent::Resumed => self.nodes[node].parts[group].paused = false,
            CoreEvent::BackoffStarted { span } => {
                // By the node's own clocks, whichever is faster: at least this long in real time.
                let least = crate::node::span(span) * 9 / 10;
                self.nodes[node].parts[group].backoff_until = self.now + least;
            }
            // The node that took over is gone. `no_churn` checks for loops.
            CoreEvent::BackoffCancelled { .. } => self.nodes[node].parts[group].backoff_until = 0,
            _ => {}
        }
    }

    pub fn candidates(&self) -> Vec<NodeId> {
        (0..self.profile.candidates).map(id).collect()
    }

    pub fn operator_asks(&mut self, node: usize, group: usize, to: Option<usize>) {
        let request = self.rng.bits();
        self.log(|| format!("node {node}.{group}: an operator asks for {to:?}"));
        for other in &mut self.nodes {
            other.parts[group].asked = true;
        }
        self.lease(
            node,
            group,
            Input::Request(Request {
                id: request,
                to: to.map(id),
                ask: true,
            }),
        );
    }
}

/// The id of the `index`th node.
#[must_use]
pub fn id(index: usize) -> NodeId {
    NodeId(u64::try_from(index).expect("few nodes") + 1)
}

#[must_use]
pub fn index(node: NodeId) -> usize {
    usize::try_from(node.0 - 1).expect("few nodes")
}
