//! Draws a mix of faults and injects them when messages arrive, most often during a vote.

use super::Scenario;
use super::network::{BETWEEN_VOTERS, Body, KINDS, Outage, Packet, Path, RENEWALS};
use super::quorum_disk::{DISK, PathProblem};
use super::world::{Event, LEASE, World};
use crate::cluster::index;
use hotspare_core::Ballot;
use hotspare_core::lease::{GateOutcome, Input};
use hotspare_core::message::{FromVoter, ToVoter};
use hotspare_core::voter_change::ChangeStage;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Link,
    Isolation,
    Duplicate,
    Request,
    GateDies,
    PowerCut,
    ArbiterRestarts,
    ClientRestarts,
    LeaseChanges,
    StageChanges,
    ConfigChanges,
    /// The primary is cut off for longer than a lease. It still reaches a quorum disk.
    Partition,
    Freeze,
    DiskPath,
    DiskProcessRestarts,
    Pin,
    /// The other voters announce a shutdown, which pins the primary without a promise of its standby.
    Shutdown,
    Resume,
    /// The primary stays off for some leases, and an operator tries to take over.
    Takeover,
}

impl Scenario {
    /// Returns the faults that only this scenario has.
    pub(super) fn faults(self) -> &'static [Fault] {
        use Fault::{
            DiskPath, DiskProcessRestarts, Freeze, Partition, Pin, Request, Resume, Shutdown,
            Takeover,
        };
        match self {
            Scenario::QuorumDisk | Scenario::DiskRegrouping => {
                &[Partition, Freeze, DiskPath, DiskProcessRestarts]
            }
            Scenario::Pin => &[Partition, Freeze, Pin, Resume, Request, Shutdown, Takeover],
            Scenario::AddressPair => &[Partition, Freeze, Request],
            Scenario::ManualPair => &[Partition, Freeze, Request, Takeover],
            _ => &[],
        }
    }
}

/// The faults that leave all daemons running.
pub const WITHOUT_RESTARTS: &[Fault] = &[
    Fault::Isolation,
    Fault::Duplicate,
    Fault::Request,
    Fault::GateDies,
];
pub const RESTARTS: &[Fault] = &[
    Fault::PowerCut,
    Fault::ArbiterRestarts,
    Fault::ClientRestarts,
    Fault::LeaseChanges,
];

pub struct FaultMix {
    /// Each fault appears as often as its weight.
    weighted: Vec<Fault>,
    /// One message in so many triggers a fault.
    rate: u64,
    rate_in_votes: u64,
    duration: u64,
    rotation: Option<Rotation>,
    /// Paths that carry nothing.
    blocked: Vec<Path>,
    /// A machine that receives nothing from other voters until a new lease term is proposed, most often one that
    /// competes with an active machine. A transfer or a recovery then completes in the middle of that vote.
    stalled: Option<usize>,
    /// Faults cause messages and thereby more faults, so their number is limited.
    remaining: u32,
}

/// The state of [`World::rotate`].
struct Rotation {
    /// Identifies the pending timer.
    timer: u64,
    style: RotationStyle,
}

/// Which prepares and accepts a rotation blocks besides the renewals.
enum RotationStyle {
    /// For each candidate, the kinds of requests that miss random voters, as bits.
    Random { unreliable: Vec<u64> },
    /// The primary's ballots miss its previous majority, and each new ballot that is promised to a standby ends the
    /// turn. The voters thus stay divided between the candidates.
    Contested { last_bid: Ballot },
}

impl World {
    /// Runs for `span` with link faults, `required` and a random selection of `faults`.
    pub fn storm(&mut self, span: u64, faults: &[Fault], required: Option<Fault>) {
        let share = self.rng.below(5);
        let mut chosen: Vec<Fault> = faults
            .iter()
            .copied()
            .filter(|_| self.rng.below(8) < share)
            .collect();
        chosen.extend([Fault::Link; 4]);
        chosen.extend(required);
        chosen.extend(
            self.scenario
                .faults()
                .iter()
                .filter(|fault| **fault == Fault::Pin || !self.rng.one_in(3)),
        );
        chosen.extend(self.is_lock.then_some(Fault::Request));
        chosen.extend(
            self.machines[0]
                .config
                .change
                .as_ref()
                .map(|_| Fault::StageChanges),
        );
        let weighted = chosen
            .into_iter()
            .flat_map(|fault| vec![fault; 1 << self.pick(4)])
            .collect();
        let blocked: Vec<_> = (0..self.pick(4))
            .map(|_| Path {
                from: self.pick(self.candidates),
                to: self.pick(self.machines.len()),
                kind: self.pick(4),
            })
            .collect();
        self.log(|| format!("faults begin; blocked: {blocked:?}"));
        let rate = 8_u64 << self.pick(4);
        let rate_in_votes = (rate >> self.pick(5)).max(3);
        let duration = (LEASE / 2) << self.pick(3);
        let rotates = self.rng.one_in(2);
        let remaining = if rotates {
            [0, 0, 4, 40][self.pick(4)]
        } else {
            2000
        };
        let remaining = if self.scenario == Scenario::Pin {
            remaining.max(40)
        } else {
            remaining
        };
        let timer = self.unique();
        let style = if self.rng.one_in(2) {
            RotationStyle::Contested {
                last_bid: Ballot::default(),
            }
        } else {
            RotationStyle::Random {
                unreliable: (0..self.candidates).map(|_| self.rng.bits()).collect(),
            }
        };
        let rotation = rotates.then_some(Rotation { timer, style });
        let stalled = (rotates || self.rng.one_in(2)).then(|| self.pick(self.machines.len()));
        self.faults = Some(FaultMix {
            weighted,
            rate,
            rate_in_votes,
            duration,
            rotation,
            blocked,
            stalled,
            remaining,
        });
        self.rotate(timer);
        self.run(span);
        self.faults = None;
        self.log(|| "faults end".into());
        if self.scenario == Scenario::Pin {
            self.resume();
        }
    }

    /// Lets each candidate renew with only a bare majority, for long enough that the other voters' grants expire, and
    /// then with another one. Successive majorities thus overlap as little as possible.
    pub fn rotate(&mut self, timer: u64) {
        let is_due = |mix: &mut FaultMix| {
            mix.rotation
                .as_ref()
                .is_some_and(|rotation| rotation.timer == timer)
        };
        let Some(mut mix) = self.faults.take_if(is_due) else {
            return;
        };
        let rotation = mix.rotation.as_mut().expect("it is due");
        let previous = std::mem::take(&mut mix.blocked);
        for from in 0..self.candidates {
            let is_primary = self.active().any(|active| active == from);
            let renewed = |to: usize| {
                !previous.contains(&Path {
                    from,
                    to,
                    kind: RENEWALS,
                })
            };
            let mut voters: Vec<usize> = self.machines[from]
                .config
                .voters()
                .into_iter()
                .map(index)
                .collect();
            for kind in RENEWALS + 1..=RENEWALS + 2 {
                let is_missed = |to: &&usize| match &rotation.style {
                    RotationStyle::Random { unreliable } => {
                        unreliable[from] >> kind & 1 == 1 && self.rng.one_in(2)
                    }
                    RotationStyle::Contested { .. } => is_primary && renewed(**to),
                };
                mix.blocked
                    .extend(
                        voters
                            .iter()
                            .filter(is_missed)
                            .map(|&to| Path { from, to, kind }),
                    );
            }
            let minority = (voters.len() - 1) / 2;
            voters.retain(|to| renewed(*to));
            for _ in 0..minority.min(voters.len()) {
                let to = self.pick(voters.len());
                mix.blocked.push(Path {
                    from,
                    to: voters.swap_remove(to),
                    kind: RENEWALS,
                });
            }
        }
        rotation.timer = self.unique();
        let after = LEASE + self.rng.below(LEASE);
        self.schedule(
            after,
            Event::Rotate {
                timer: rotation.timer,
            },
        );
        self.log(|| format!("blocked: {:?}", mix.blocked));
        self.faults = Some(mix);
    }

    /// Changes the blocked paths when a vote makes progress, so that they change in the middle of it.
    fn follow_vote(&mut self, packet: &Packet) {
        match packet.body {
            Body::Request(ToVoter::Accept { value, .. }, _) if value.epoch > self.last_epoch[0] => {
                let is_contested = self.active().next().is_some();
                if let Some(mix) = &mut self.faults {
                    mix.stalled.take_if(|_| is_contested || self.rng.one_in(16));
                }
            }
            Body::Reply(FromVoter::Promise { ballot, .. })
                if self.active().all(|active| active != packet.to) =>
            {
                let rotation = self.faults.as_mut().and_then(|mix| mix.rotation.as_mut());
                if let Some(Rotation {
                    timer,
                    style: RotationStyle::Contested { last_bid },
                }) = rotation
                    && *last_bid < ballot
                {
                    *last_bid = ballot;
                    let timer = *timer;
                    self.rotate(timer);
                }
            }
            _ => {}
        }
    }

    /// Returns how long something takes.
    pub fn delay(&mut self) -> u64 {
        let longest = match self.faults.as_ref().map(|mix| mix.duration) {
            Some(duration) => [LEASE / 100, LEASE / 6, duration, duration * 2][self.pick(4)],
            None => LEASE / 12,
        };
        self.rng.below(longest)
    }

    /// Possibly injects a fault, and returns whether `packet` travels on.
    pub fn consider_fault(&mut self, packet: &Packet) -> bool {
        self.follow_vote(packet);
        let Some(mix) = &mut self.faults else {
            return true;
        };
        let is_vote = matches!(
            packet.body,
            Body::Request(
                ToVoter::Accept { .. }
                    | ToVoter::Release { .. }
                    | ToVoter::Prepare { park: false, .. },
                _
            ) | Body::Reply(
                FromVoter::Promise { .. }
                    | FromVoter::Accepted { .. }
                    | FromVoter::Renewed { granted: false, .. }
            )
        );
        let path = packet.path();
        let is_stalled = path.kind == BETWEEN_VOTERS && mix.stalled == Some(path.to);
        let travels = !is_stalled && !mix.blocked.contains(&path);
        if mix.remaining > 0
            && self
                .rng
                .one_in(if is_vote { mix.rate_in_votes } else { mix.rate })
        {
            mix.remaining -= 1;
            let fault = mix.weighted
                [usize::try_from(self.rng.below(mix.weighted.len() as u64)).expect("small")];
            self.inject(fault, packet);
            if self.has_data && self.rng.one_in(2) {
                let dropped = self.pick(self.candidates + 1);
                self.replicate(Some(dropped));
            }
        }
        travels
    }

    fn inject(&mut self, fault: Fault, packet: &Packet) {
        let size = self.machines.len();
        let (from, to) = match self.pick(9) {
            0..3 => (self.pick(size), self.pick(size)),
            3..5 => (packet.to, packet.from),
            _ => (packet.from, packet.to),
        };
        let candidate =
            self.machines[from].group * self.nodes + self.machines[from].node % self.candidates;
        let primary = self.active().next().unwrap_or(candidate);
        let span = self.delay();
        self.stats.faults += 1;
        self.log(|| format!("{fault:?} at machine {from}"));
        match fault {
            Fault::Link => {
                let kinds = [u64::MAX, self.rng.bits()]
                    .get(self.pick(4))
                    .copied()
                    .unwrap_or(1 << packet.path().kind);
                let span = if self.rng.one_in(2) {
                    LEASE + self.rng.below(LEASE / 2)
                } else {
                    span
                };
                self.cut(from, to, kinds, span);
            }
            Fault::Isolation => {
                let kinds = [[u64::MAX, 0], [0, u64::MAX], [u64::MAX; 2]][self.pick(3)];
                self.isolate(from, kinds, span);
            }
            Fault::Partition => self.isolate(primary, [u64::MAX; 2], LEASE + span),
            Fault::Freeze => {
                self.host(candidate)
                    .for_each(|part| self.machines[part].live.frozen_until = self.now + span);
            }
            Fault::DiskPath => {
                let problem = [
                    PathProblem::Slow,
                    PathProblem::Unreliable,
                    PathProblem::Down,
                ][self.pick(3)];
                self.device.problems[self.machines[from].node % DISK] =
                    Some((problem, self.now + span));
            }
            Fault::DiskProcessRestarts => {
                let node = self.machines[candidate].node;
                self.machines[node].live.disk_process = None;
                self.schedule(span / 4, Event::StartDaemons(node));
            }
            Fault::Pin => self.input(candidate, Input::Pin),
            Fault::Shutdown => self.begin_shutdown(),
            Fault::Resume => self.input(candidate, Input::Pause(false)),
            Fault::Takeover if self.machines.iter().any(|machine| machine.dead) => {
                self.take_over_if_off(candidate)
            }
            Fault::Takeover => {
                self.kill(primary);
                self.schedule(
                    LEASE + span,
                    Event::Takeover((primary + 1) % self.candidates),
                );
                let after = LEASE + span + self.delay();
                self.schedule(after, Event::Revive(primary));
            }
            Fault::Duplicate => self.schedule(span, Event::Resend(Box::new(packet.clone()))),
            Fault::Request => self.request(candidate),
            Fault::GateDies => self.stop(candidate, GateOutcome::Died),
            Fault::PowerCut => self.power_off(from),
            Fault::ArbiterRestarts => {
                self.machines[from].live.arbiter = None;
                self.schedule(span / 4, Event::StartDaemons(from));
            }
            Fault::ClientRestarts => {
                self.machines[from].live.client = None;
                self.schedule(span / 4, Event::StartDaemons(from));
            }
            Fault::LeaseChanges => {
                self.machines[from].config.long_lease = self.rng.one_in(3);
                self.reload(from);
            }
            Fault::ConfigChanges => {
                let edit = self.draw_edit();
                edit(&mut self.machines[from].config);
                self.reload(from);
            }
            Fault::StageChanges => {
                let stage = ChangeStage::ALL[[0, 1, 1, 1, 2, 2][self.pick(6)]];
                let nodes = if self.rng.one_in(3) {
                    0..size
                } else {
                    from..from + 1
                };
                nodes.for_each(|node| self.set_stage(node, stage));
            }
        }
    }

    /// Interrupts some kinds of messages from and to `machine`, except for those to its quorum disk.
    pub fn isolate(&mut self, machine: usize, [outgoing, incoming]: [u64; 2], span: u64) {
        for other in 0..self.machines.len() {
            if other != machine && !self.is_disk(other) {
                self.cut(machine, other, outgoing, span);
                self.cut(other, machine, incoming, span);
            }
        }
    }

    /// Interrupts the kinds of messages whose bits are set in `kinds`.
    fn cut(&mut self, from: usize, to: usize, kinds: u64, span: u64) {
        let outage = if self.rng.one_in(2) {
            Outage::Drops
        } else {
            Outage::Delays
        };
        for kind in (0..KINDS).filter(|kind| kinds >> kind & 1 == 1) {
            self.network.outages.insert(Path { from, to, kind }, outage);
            self.schedule(span, Event::Heal(Path { from, to, kind }));
        }
    }
}
