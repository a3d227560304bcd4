//! Register, lease, parking, handover and the replacement of a voter (V8, H10) with three voters and two proposers, every interleaving at small bounds.
//!
//! A request can reach any voter at any later time, repeatedly, out of order or never. Replies are recorded
//! immediately, but acting on them is a separate step that can ignore any of them, which models delay and loss. Time
//! appears only as an ordering constraint: a voter's grant for round R expires after every lease based on a round up to
//! R, and a round that has expired anywhere cannot start a lease. Clocks within the drift bound guarantee this
//! (`hotspare_core::timetable`).

use stateright::{Model, Property};
use std::collections::{BTreeMap, BTreeSet};

pub const VOTERS: usize = 3;
pub const PROPOSERS: usize = 2;
const MAJORITY: usize = 2;
/// The voter that can lose its disk once. Voters are symmetric, so one is enough.
const REPLACED: usize = 0;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ballot(pub u8, pub u8);

/// Epoch, holder and incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Value(pub u8, pub u8, pub u8);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Request {
    Prepare(Ballot, bool),
    Accept(Ballot, Value),
    Renew(Value, u8),
    Release(Value),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Voter {
    promised: Ballot,
    accepted: Option<(Ballot, Value)>,
    /// The outstanding lease and the round in which it was granted.
    lease: Option<(Value, u8)>,
    released: Option<Value>,
    parked: Option<Ballot>,
    /// Its register was lost, and it does not vote yet.
    joining: Option<VoterJoin>,
}

/// The progress of a voter that is rejoining without a register.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct VoterJoin {
    /// The outstanding lease that the voter has forgotten.
    active_grant: Option<(Value, u8)>,
    /// All replies from before the disk loss have expired.
    waited: bool,
    reported: BTreeMap<u8, (Ballot, Option<(Ballot, Value)>)>,
}

type Promises = BTreeMap<u8, Option<(Ballot, Value)>>;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Phase {
    Idle,
    Bidding {
        ballot: Ballot,
        promises: Promises,
    },
    Proposing {
        ballot: Ballot,
        value: Value,
        acks: BTreeSet<u8>,
    },
    Confirming {
        value: Value,
        acks: BTreeSet<u8>,
    },
    /// Active. `sure` is the last round that a majority granted, and `refresh` updates voters that fell behind.
    Held {
        value: Value,
        sure: u8,
        round: u8,
        acks: BTreeSet<u8>,
        refused: bool,
        refresh: Option<(Ballot, Promises)>,
    },
    /// Stopped, and asking the voters to record the successor.
    Handing {
        ballot: Ballot,
        value: Value,
        promises: Promises,
    },
    Naming {
        ballot: Ballot,
        value: Value,
        acks: BTreeSet<u8>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Proposer {
    phase: Phase,
    incarnation_id: u8,
    /// The value in which a predecessor designated this node.
    named: Option<Value>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    voters: Vec<Voter>,
    proposers: Vec<Proposer>,
    asked: BTreeSet<Request>,
    /// For each lease term, the latest round that has expired at any voter.
    ended: BTreeMap<Value, u8>,
    /// The voters that have ever accepted each proposal.
    accepted_by: BTreeMap<(Ballot, Value), BTreeSet<u8>>,
    /// The voter `REPLACED` has lost its disk.
    wiped: bool,
}

impl State {
    fn chosen(&self) -> impl Iterator<Item = Value> + '_ {
        self.accepted_by
            .iter()
            .filter(|(_, by)| by.len() >= MAJORITY)
            .map(|((_, value), _)| *value)
    }

    fn ended(&self, value: Value, round: u8) -> bool {
        self.ended.get(&value).is_some_and(|end| round <= *end)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    Deliver(u8, Request),
    Bid(u8),
    /// Acts on the answers of these two voters.
    Act(u8, u8, u8),
    Confirm(u8),
    Renew(u8),
    Refresh(u8),
    HandOver(u8),
    /// The holder stops and releases the lease.
    Relinquish(u8),
    /// A daemon restarts and loses its volatile state.
    Restart(u8),
    Expire(u8),
    /// The disk of `REPLACED` is lost.
    Wipe,
    /// The rejoining voter has waited longer than any lease.
    Wait,
    /// A peer sends its state to the rejoining voter.
    PeerState(u8),
    /// The rejoining voter starts voting.
    Join,
}

/// The model's bounds, with a switch for each rule.
#[derive(Clone, Debug)]
pub struct Register {
    pub ballots: u8,
    pub rounds: u8,
    pub incarnations: u8,
    pub replace: Replace,
}

/// The rules for rejoining (V8), with a switch for each.
#[derive(Clone, Copy, Debug)]
pub struct Replace {
    /// It waits until its former leases are over.
    pub waits: bool,
    /// The number of peers whose state it needs: n - m + 1.
    pub words: usize,
    /// It takes over the newest value, and not just the highest promise.
    pub takes_value: bool,
    /// Promises expire after one lease (H10).
    pub promises_end: bool,
}

impl Replace {
    pub const RIGHT: Replace = Replace {
        waits: true,
        words: 2,
        takes_value: true,
        promises_end: true,
    };
}

fn held(value: Value, sure: u8) -> Phase {
    Phase::Held {
        value,
        sure,
        round: sure,
        acks: BTreeSet::new(),
        refused: false,
        refresh: None,
    }
}

impl Register {
    fn deliver(&self, state: &mut State, id: u8, request: Request) -> Option<()> {
        let own = &mut state.voters[usize::from(id)];
        if own.joining.is_some() {
            return None; // a rejoining voter does not reply
        }
        match request {
            Request::Prepare(ballot, park) => {
                if ballot < own.promised {
                    return None;
                }
                if own.lease.is_some_and(|(value, _)| value.1 != ballot.1) {
                    own.parked = park.then_some(ballot).or(own.parked);
                    return Some(());
                }
                promise(state, id, ballot);
            }
            Request::Accept(ballot, value) => {
                let is_leased = own.lease.is_some_and(|(value, _)| value.1 != ballot.1);
                if ballot < own.promised || (ballot > own.promised && is_leased) {
                    return None;
                }
                own.promised = ballot;
                own.accepted = Some((ballot, value));
                if own.released != Some(value) {
                    let round = own
                        .lease
                        .filter(|(old, _)| *old == value)
                        .map_or(0, |(_, round)| round);
                    own.lease = Some((value, round));
                }
                state
                    .accepted_by
                    .entry((ballot, value))
                    .or_default()
                    .insert(id);
                match &mut state.proposers[usize::from(ballot.1)].phase {
                    Phase::Proposing {
                        ballot: own, acks, ..
                    }
                    | Phase::Naming {
                        ballot: own, acks, ..
                    } if *own == ballot => {
                        acks.insert(id);
                    }
                    _ => {}
                }
            }
            Request::Renew(value, round) => {
                let (ballot, recorded) = own.accepted?;
                let ours = own.promised == ballot || own.promised.1 == value.1;
                let granted = recorded == value && own.released != Some(value) && ours;
                if granted {
                    let known = own
                        .lease
                        .filter(|(old, _)| *old == value)
                        .map_or(0, |(_, known)| known);
                    own.lease = Some((value, known.max(round)));
                    // One that took the value over when it joined has accepted it from here on.
                    state
                        .accepted_by
                        .entry((ballot, value))
                        .or_default()
                        .insert(id);
                }
                match &mut state.proposers[usize::from(value.1)].phase {
                    Phase::Confirming { value: own, acks } if *own == value && granted => {
                        acks.insert(id);
                    }
                    Phase::Held {
                        value: own,
                        round: current,
                        acks,
                        ..
                    } if *own == value && *current == round && granted => {
                        acks.insert(id);
                    }
                    Phase::Held {
                        value: own,
                        round: current,
                        refused,
                        ..
                    } if *own == value && *current == round => *refused = true,
                    _ => {}
                }
            }
            Request::Release(value) => {
                own.accepted.filter(|(_, recorded)| *recorded == value)?;
                own.lease = None;
                own.released = Some(value);
                answer_parked(state, id);
            }
        }
        Some(())
    }

    /// The value to build on, by the answers of two voters.
    fn build_on(&self, promises: &Promises, one: u8, other: u8) -> Option<Option<Value>> {
        let both = [*promises.get(&one)?, *promises.get(&other)?];
        let all = both.into_iter().flatten();
        Some(
            all.max_by_key(|(ballot, _)| *ballot)
                .map(|(_, value)| value),
        )
    }

    fn act(&self, state: &mut State, me: u8, one: u8, other: u8) -> Option<()> {
        let mut own = state.proposers[usize::from(me)].clone();
        let both = |acks: &BTreeSet<u8>| acks.contains(&one) && acks.contains(&other);
        match own.phase.clone() {
            Phase::Bidding { ballot, promises } => {
                let epoch = self
                    .build_on(&promises, one, other)?
                    .map_or(0, |value| value.0)
                    + 1;
                let value = Value(epoch, me, own.incarnation_id);
                state.asked.insert(Request::Accept(ballot, value));
                own.phase = Phase::Proposing {
                    ballot,
                    value,
                    acks: BTreeSet::new(),
                };
            }
            Phase::Proposing { value, acks, .. } if both(&acks) => {
                own.phase = if state.ended(value, 0) {
                    Phase::Idle
                } else {
                    held(value, 0)
                };
            }
            Phase::Confirming { value, acks } if both(&acks) => {
                own.phase = if state.ended(value, 1) {
                    Phase::Idle
                } else {
                    held(value, 1)
                };
            }
            Phase::Held {
                value,
                round,
                acks,
                refused,
                refresh,
                sure,
            } => match refresh {
                Some((ballot, promises)) if self.build_on(&promises, one, other).is_some() => {
                    if self.build_on(&promises, one, other)? != Some(value) {
                        own.phase = Phase::Idle; // deposed
                    } else {
                        state.asked.insert(Request::Accept(ballot, value));
                        own.phase = Phase::Held {
                            value,
                            round,
                            acks,
                            refused: false,
                            refresh: None,
                            sure,
                        };
                    }
                }
                refresh if both(&acks) && round > sure && !state.ended(value, round) => {
                    own.phase = Phase::Held {
                        value,
                        round,
                        acks,
                        refused,
                        refresh,
                        sure: round,
                    };
                }
                _ => return None,
            },
            Phase::Handing {
                ballot,
                value,
                promises,
            } => {
                if self.build_on(&promises, one, other)? != Some(value) {
                    own.phase = Phase::Idle;
                } else {
                    let next = Value(
                        value.0 + 1,
                        1 - me,
                        state.proposers[usize::from(1 - me)].incarnation_id,
                    );
                    state.asked.insert(Request::Accept(ballot, next));
                    own.phase = Phase::Naming {
                        ballot,
                        value: next,
                        acks: BTreeSet::new(),
                    };
                }
            }
            Phase::Naming { value, acks, .. } if both(&acks) => {
                state.proposers[usize::from(1 - me)].named = Some(value);
                own.phase = Phase::Idle;
                own.incarnation_id += 1;
            }
            _ => return None,
        }
        state.proposers[usize::from(me)] = own;
        Some(())
    }

    /// The steps of a voter that lost its disk, as in `hotspare_core::joining`.
    fn replace(&self, state: &mut State, step: &Action) -> Option<()> {
        let rules = self.replace;
        if *step == Action::Wipe {
            if std::mem::replace(&mut state.wiped, true) {
                return None;
            }
            let active_grant = state.voters[REPLACED].lease;
            let joining = VoterJoin {
                active_grant,
                waited: !rules.waits,
                reported: BTreeMap::new(),
            };
            state.voters[REPLACED] = Voter {
                joining: Some(joining),
                ..Voter::default()
            };
            return Some(());
        }
        let mut joining = state.voters[REPLACED].joining.clone()?;
        match step {
            Action::Wait if joining.waited => return None,
            Action::Wait => {
                if let Some(lease) = joining.active_grant.take() {
                    end(state, lease)?;
                }
                state
                    .proposers
                    .iter_mut()
                    .for_each(|own| forget(&mut own.phase, rules.promises_end));
                // The lost acceptances can no longer contribute to a majority.
                let replaced = REPLACED as u8;
                state
                    .accepted_by
                    .values_mut()
                    .filter(|by| by.len() < MAJORITY)
                    .for_each(|by| {
                        by.remove(&replaced);
                    });
                joining.waited = true;
            }
            Action::PeerState(peer_voter) if joining.waited => {
                let peer_knows = &state.voters[usize::from(*peer_voter)];
                joining
                    .reported
                    .insert(*peer_voter, (peer_knows.promised, peer_knows.accepted));
            }
            Action::Join if joining.reported.len() >= rules.words => {
                let promised = joining
                    .reported
                    .values()
                    .map(|(promised, _)| *promised)
                    .max()
                    .unwrap_or_default();
                let accepted = joining
                    .reported
                    .values()
                    .filter_map(|(_, accepted)| *accepted)
                    .max();
                let accepted = accepted.filter(|_| rules.takes_value);
                state.voters[REPLACED] = Voter {
                    promised,
                    accepted,
                    ..Voter::default()
                };
                return Some(());
            }
            _ => return None,
        }
        state.voters[REPLACED].joining = Some(joining);
        Some(())
    }

    fn ballot(&self, state: &State, me: u8) -> Option<Ballot> {
        let seen = state.asked.iter().map(|asked| match asked {
            Request::Prepare(ballot, _) | Request::Accept(ballot, _) => ballot.0,
            Request::Renew(..) | Request::Release(_) => 0,
        });
        let next = seen.max().unwrap_or(0) + 1;
        (next <= self.ballots).then_some(Ballot(next, me))
    }
}

/// Expires a grant, provided that no holder still relies on it.
fn end(state: &mut State, (value, round): (Value, u8)) -> Option<()> {
    let believes = matches!(&state.proposers[usize::from(value.1)].phase,
        Phase::Held { value: own, sure, .. } if *own == value && *sure <= round);
    if believes {
        return None; // the holder's lease must expire first
    }
    let ended = state.ended.entry(value).or_insert(round);
    *ended = (*ended).max(round);
    Some(())
}

/// Expires the replies from before the disk loss: grants by the lease rules, and promises by H10.
fn forget(phase: &mut Phase, promises_end: bool) {
    let replaced = REPLACED as u8;
    match phase {
        Phase::Bidding { promises, .. } | Phase::Handing { promises, .. } if promises_end => {
            promises.remove(&replaced);
        }
        Phase::Proposing { acks, .. }
        | Phase::Naming { acks, .. }
        | Phase::Confirming { acks, .. } => {
            acks.remove(&replaced);
        }
        Phase::Held { acks, refresh, .. } => {
            acks.remove(&replaced);
            if let (Some((_, promises)), true) = (refresh, promises_end) {
                promises.remove(&replaced);
            }
        }
        Phase::Idle | Phase::Bidding { .. } | Phase::Handing { .. } => {}
    }
}

fn promise(state: &mut State, id: u8, ballot: Ballot) {
    let own = &mut state.voters[usize::from(id)];
    own.promised = own.promised.max(ballot);
    let accepted = own.accepted;
    match &mut state.proposers[usize::from(ballot.1)].phase {
        Phase::Bidding {
            ballot: own,
            promises,
        }
        | Phase::Handing {
            ballot: own,
            promises,
            ..
        } if *own == ballot => {
            promises.insert(id, accepted);
        }
        Phase::Held {
            refresh: Some((own, promises)),
            ..
        } if *own == ballot => {
            promises.insert(id, accepted);
        }
        _ => {}
    }
}

fn answer_parked(state: &mut State, id: u8) {
    let own = &mut state.voters[usize::from(id)];
    if let Some(ballot) = own.parked.take().filter(|ballot| *ballot >= own.promised) {
        promise(state, id, ballot);
    }
}

impl Model for Register {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let proposer = Proposer {
            phase: Phase::Idle,
            incarnation_id: 0,
            named: None,
        };
        vec![State {
            voters: vec![Voter::default(); VOTERS],
            proposers: vec![proposer; PROPOSERS],
            asked: BTreeSet::new(),
            ended: BTreeMap::new(),
            accepted_by: BTreeMap::new(),
            wiped: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for voter in 0..3 {
            actions.extend(
                state
                    .asked
                    .iter()
                    .map(|asked| Action::Deliver(voter, *asked)),
            );
            if state.voters[usize::from(voter)].lease.is_some() {
                actions.push(Action::Expire(voter));
            }
        }
        actions.extend([
            Action::Wipe,
            Action::Wait,
            Action::PeerState(1),
            Action::PeerState(2),
            Action::Join,
        ]);
        for (me, own) in (0_u8..).zip(&state.proposers) {
            for (one, other) in [(0, 1), (0, 2), (1, 2)] {
                actions.push(Action::Act(me, one, other));
            }
            match &own.phase {
                Phase::Idle => {
                    actions.push(Action::Bid(me));
                    actions.push(Action::Confirm(me));
                }
                Phase::Held {
                    refused, refresh, ..
                } => {
                    actions.push(Action::Renew(me));
                    if *refused && refresh.is_none() {
                        actions.push(Action::Refresh(me));
                    }
                    actions.push(Action::HandOver(me));
                    actions.push(Action::Relinquish(me));
                }
                _ => actions.push(Action::Restart(me)),
            }
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        match action {
            Action::Deliver(voter, request) => self.deliver(&mut state, voter, request)?,
            Action::Act(me, one, other) => self.act(&mut state, me, one, other)?,
            Action::Bid(me) => {
                let ballot = self.ballot(&state, me)?;
                state.asked.insert(Request::Prepare(ballot, true));
                state.proposers[usize::from(me)].phase = Phase::Bidding {
                    ballot,
                    promises: BTreeMap::new(),
                };
            }
            Action::Confirm(me) => {
                let own = &mut state.proposers[usize::from(me)];
                let value = own
                    .named
                    .take()
                    .filter(|value| value.2 == own.incarnation_id)?;
                own.phase = Phase::Confirming {
                    value,
                    acks: BTreeSet::new(),
                };
                state.asked.insert(Request::Renew(value, 1));
            }
            Action::Renew(me) => {
                let Phase::Held {
                    value, round, acks, ..
                } = &mut state.proposers[usize::from(me)].phase
                else {
                    return None;
                };
                if *round >= self.rounds {
                    return None;
                }
                *round += 1;
                acks.clear();
                let request = Request::Renew(*value, *round);
                state.asked.insert(request);
            }
            Action::Refresh(me) => {
                let ballot = self.ballot(&state, me)?;
                let Phase::Held { refresh, .. } = &mut state.proposers[usize::from(me)].phase
                else {
                    return None;
                };
                *refresh = Some((ballot, BTreeMap::new()));
                state.asked.insert(Request::Prepare(ballot, false));
            }
            Action::HandOver(me) => {
                let ballot = self.ballot(&state, me)?;
                let own = &mut state.proposers[usize::from(me)];
                let Phase::Held { value, .. } = own.phase else {
                    return None;
                };
                own.phase = Phase::Handing {
                    ballot,
                    value,
                    promises: BTreeMap::new(),
                };
                state.asked.insert(Request::Prepare(ballot, false));
            }
            Action::Relinquish(me) => {
                let own = &mut state.proposers[usize::from(me)];
                let Phase::Held { value, .. } = own.phase else {
                    return None;
                };
                own.phase = Phase::Idle;
                own.incarnation_id += 1;
                state.asked.insert(Request::Release(value));
            }
            Action::Restart(me) => {
                let own = &mut state.proposers[usize::from(me)];
                own.phase = Phase::Idle;
                own.named = None;
                own.incarnation_id += 1;
            }
            Action::Expire(voter) => {
                let lease = state.voters[usize::from(voter)].lease?;
                end(&mut state, lease)?;
                state.voters[usize::from(voter)].lease = None;
                answer_parked(&mut state, voter);
            }
            Action::Wipe | Action::Wait | Action::PeerState(_) | Action::Join => {
                self.replace(&mut state, &action)?
            }
        }
        (state != *before).then_some(state)
    }

    fn within_boundary(&self, state: &State) -> bool {
        state
            .proposers
            .iter()
            .all(|own| own.incarnation_id <= self.incarnations)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        fn holds(state: &State, of: impl Fn(&Phase) -> bool) -> bool {
            state.proposers.iter().any(|own| of(&own.phase))
        }
        vec![
            Property::always("I3 one holder", |_, state: &State| {
                state
                    .proposers
                    .iter()
                    .filter(|own| matches!(own.phase, Phase::Held { .. }))
                    .count()
                    <= 1
            }),
            Property::always("I1 one value for an epoch, in order", |_, state: &State| {
                let chosen: Vec<Value> = state.chosen().collect();
                chosen
                    .windows(2)
                    .all(|pair| pair[0] == pair[1] || pair[1].0 > pair[0].0)
            }),
            Property::always("I1 what is held was chosen", |_, state: &State| {
                !holds(
                    state,
                    |phase| matches!(phase, Phase::Held { value, .. } if !state.chosen().any(|chosen| chosen == *value)),
                )
            }),
            Property::sometimes("the lease moves by expiry", |_, state: &State| {
                !state.ended.is_empty()
                    && holds(state, |phase| {
                        matches!(
                            phase,
                            Phase::Held {
                                value: Value(2, ..),
                                sure: 0,
                                ..
                            }
                        )
                    })
            }),
            Property::sometimes("the lease is handed over", |_, state: &State| {
                holds(state, |phase| {
                    matches!(
                        phase,
                        Phase::Held {
                            value: Value(2, ..),
                            sure: 1,
                            round: 1,
                            ..
                        }
                    )
                }) && state.ended.is_empty()
            }),
            Property::sometimes("a replaced voter makes a majority", |_, state: &State| {
                let voter = &state.voters[REPLACED];
                let renewed = voter.accepted.filter(|(_, value)| {
                    voter
                        .lease
                        .is_some_and(|(active_grant, _)| active_grant == *value)
                });
                state.wiped && voter.joining.is_none() && renewed.is_some()
            }),
            Property::sometimes("a parked bid waits behind a lease", |_, state: &State| {
                state
                    .voters
                    .iter()
                    .any(|voter| voter.parked.is_some() && voter.lease.is_some())
            }),
            Property::sometimes(
                "a voter is brought back in line (H8)",
                |_, state: &State| {
                    state.accepted_by.iter().any(|((one, value), _)| {
                        state
                            .accepted_by
                            .keys()
                            .any(|(other, same)| same == value && other > one)
                    })
                },
            ),
        ]
    }
}
