//! A change of the voters (C1 to C4), with proposers that use any of the three lists at any time.
//!
//! Each ballot has its own proposer, and a holder may renew with any list, as after a restart with another
//! configuration. All modelled voter state is durable, so a crash at any step only delays the following ones. A value
//! is the set of ballots that it builds on, which makes a lost epoch or in-sync set visible. A lease is the set of
//! voters whose grants the holder relies on, and these grants outlast it.

use stateright::{Model, Property};

const NODES: usize = 5;
const BALLOTS_MAX: usize = 3;
const LISTS: [List; 3] = [List::Old, List::Joint, List::New];

/// A set of voters or ballots.
type Set = u8;

fn members(set: Set) -> impl Iterator<Item = usize> {
    (0..NODES).filter(move |node| set >> node & 1 == 1)
}

fn majority(list: Set) -> u32 {
    list.count_ones() / 2 + 1
}

fn majorities(list: Set) -> impl Iterator<Item = Set> {
    (1..=list).filter(move |set| set & !list == 0 && set.count_ones() == majority(list))
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum List {
    #[default]
    Old,
    Joint,
    New,
}

/// Ballots start at 1, and 0 means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Register {
    promised: u8,
    accepted: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Voter {
    register: Register,
    /// The list that the register records. The joint list means sealed.
    phase: List,
    /// The register at the time of the seal, which is the oldest one that a transfer can receive.
    sealed_with: Register,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Proposal {
    list: List,
    /// The voters that have replied in the current Paxos phase.
    replies: Set,
    /// The highest accepted ballot in the promises so far.
    base: u8,
    /// Empty until a majority has promised.
    value: Set,
    chosen: bool,
    /// The voters that granted the lease, and whether they did so under the old list.
    lease: Option<(Set, bool)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    voters: [Voter; NODES],
    /// By ballot. The first entry stands for the empty value.
    proposals: [Proposal; BALLOTS_MAX + 1],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    Promise { ballot: u8, by: Set },
    Accept { ballot: u8, by: Set },
    Renew { ballot: u8, list: List, by: Set },
    Expire { ballot: u8 },
    Seal { voter: usize },
    Transfer { voter: usize, from: Set, delayed: bool },
}

/// A rule to disable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Without {
    JointList,
    WaitBeforeSeal,
    Seal,
    Transfer,
    Majority,
    Value,
    Promise,
}

/// The old, joint and new list, and the model's bounds.
#[derive(Clone, Debug)]
pub struct VoterChange {
    pub lists: [Set; 3],
    pub ballots: u8,
    /// Keeps five voters within reach: a majority promises and accepts in one step, and no transfer is delayed.
    pub is_coarse: bool,
    pub without: Option<Without>,
}

impl VoterChange {
    pub const REPLACE: VoterChange =
        VoterChange { lists: [0b0111, 0b1111, 0b1011], ballots: 2, is_coarse: false, without: None };
    pub const GROW: VoterChange =
        VoterChange { lists: [0b0111, 0b1111, 0b1_1111], is_coarse: true, ..VoterChange::REPLACE };
    pub const SHRINK: VoterChange = VoterChange { lists: [0b1_1111, 0b1111, 0b0111], ..VoterChange::GROW };

    fn lacks(&self, rule: Without) -> bool {
        self.without == Some(rule)
    }

    fn voters(&self, list: List) -> Set {
        self.lists[if list == List::Joint && self.lacks(Without::JointList) { List::New } else { list } as usize]
    }

    fn answers(&self, voter: &Voter, list: List) -> bool {
        match list {
            List::Old => voter.phase == List::Old || self.lacks(Without::Seal),
            List::Joint => true,
            List::New => voter.phase == List::New || self.lacks(Without::Transfer),
        }
    }

    fn promise(&self, state: &mut State, ballot: u8, id: usize) -> Option<()> {
        let is_leased = state.proposals.iter().filter_map(|it| it.lease).any(|(by, _)| by >> id & 1 == 1);
        let (voter, mut own) = (&mut state.voters[id], state.proposals[usize::from(ballot)]);
        (self.answers(voter, own.list) && ballot > voter.register.promised && !is_leased).then_some(())?;
        voter.register.promised = ballot;
        if own.value == 0 {
            (own.replies, own.base) = (own.replies | 1 << id, own.base.max(voter.register.accepted));
            if own.replies.count_ones() == majority(self.voters(own.list)) {
                own.value = state.proposals[usize::from(own.base)].value | 1 << ballot;
                (own.replies, own.base) = (0, 0);
            }
        }
        state.proposals[usize::from(ballot)] = own;
        Some(())
    }

    fn accept(&self, state: &mut State, ballot: u8, id: usize) -> Option<()> {
        let (voter, own) = (&mut state.voters[id], &mut state.proposals[usize::from(ballot)]);
        (self.answers(voter, own.list) && own.value != 0 && ballot >= voter.register.promised).then_some(())?;
        voter.register = Register { promised: ballot, accepted: ballot };
        own.chosen |= (own.replies | 1 << id).count_ones() == majority(self.voters(own.list));
        own.replies = if own.chosen { 0 } else { own.replies | 1 << id };
        // Accepting replaces the grant to any other holder.
        let others = (0..).zip(&mut state.proposals).filter(|(other, _)| *other != ballot);
        others.filter_map(|(_, other)| other.lease.as_mut()).for_each(|(by, _)| *by &= !(1 << id));
        Some(())
    }

    /// As in `hotspare_core::membership`.
    fn transfer(&self, state: &mut State, id: usize, from: Set, delayed: bool) -> Option<()> {
        let mut own = state.voters[id].register;
        let mut newest = Register::default();
        for peer in members(from) {
            let voter = Some(state.voters[peer]).filter(|voter| voter.phase != List::Old)?;
            let report = if delayed { voter.sealed_with } else { voter.register };
            newest.promised = newest.promised.max(report.promised);
            newest.accepted = newest.accepted.max(report.accepted);
        }
        if newest.accepted > own.accepted && !self.lacks(Without::Value) {
            own.accepted = Some(newest.accepted).filter(|ballot| *ballot >= own.promised)?;
        }
        own.promised = own.promised.max(if self.lacks(Without::Promise) { own.accepted } else { newest.promised });
        (state.voters[id].register, state.voters[id].phase) = (own, List::New);
        Some(())
    }
}

impl Model for VoterChange {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let with_lists = |number: usize| {
            let mut state = State::default();
            for digit in 0..self.ballots {
                state.proposals[usize::from(digit) + 1].list = LISTS[number / 3_usize.pow(digit.into()) % 3];
            }
            state
        };
        (0..3_usize.pow(self.ballots.into())).map(with_lists).collect()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for ballot in 1..=self.ballots {
            let own = &state.proposals[usize::from(ballot)];
            let list = self.voters(own.list);
            let sets = if self.is_coarse {
                Vec::from_iter(majorities(list))
            } else {
                members(list).map(|id| 1 << id).collect()
            };
            actions.extend(
                sets.into_iter().flat_map(|by| [Action::Promise { ballot, by }, Action::Accept { ballot, by }]),
            );
            for list in LISTS.into_iter().filter(|_| own.value != 0) {
                actions.extend(majorities(self.voters(list)).map(|by| Action::Renew { ballot, list, by }));
            }
            actions.extend(own.lease.map(|_| Action::Expire { ballot }));
        }
        let [old, _, new] = self.lists;
        for voter in members(old | new) {
            match state.voters[voter].phase {
                List::Old => actions.push(Action::Seal { voter }),
                List::Joint if new >> voter & 1 == 1 => {
                    for from in majorities(old) {
                        let from = if self.lacks(Without::Majority) { from & (from - 1) } else { from };
                        let delays = [false, true].into_iter().filter(|delayed| !(*delayed && self.is_coarse));
                        actions.extend(delays.map(|delayed| Action::Transfer { voter, from, delayed }));
                    }
                }
                List::Joint | List::New => {}
            }
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = *before;
        match action {
            Action::Promise { ballot, by } => members(by).try_for_each(|id| self.promise(&mut state, ballot, id))?,
            Action::Accept { ballot, by } => members(by).try_for_each(|id| self.accept(&mut state, ballot, id))?,
            Action::Renew { ballot, list, by } => {
                let current = Register { promised: ballot, accepted: ballot };
                let mut voters = members(by).map(|id| &state.voters[id]);
                voters.all(|voter| self.answers(voter, list) && voter.register == current).then_some(())?;
                let own = &mut state.proposals[usize::from(ballot)];
                (own.lease, own.chosen, own.replies) = (Some((by, list == List::Old)), true, 0);
            }
            Action::Expire { ballot } => state.proposals[usize::from(ballot)].lease = None,
            Action::Seal { voter: id } => {
                let mut leases = state.proposals.iter().filter_map(|it| it.lease);
                let has_old_grant = leases.any(|(by, is_old)| is_old && by >> id & 1 == 1);
                (!has_old_grant || self.lacks(Without::WaitBeforeSeal)).then_some(())?;
                let voter = &mut state.voters[id];
                voter.phase = List::Joint;
                if self.voters(List::Old) >> id & 1 == 1 && !self.is_coarse {
                    voter.sealed_with = voter.register;
                }
            }
            Action::Transfer { voter, from, delayed } => self.transfer(&mut state, voter, from, delayed)?,
        }
        (state != *before).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("I3 one holder", |_, state: &State| {
                state.proposals.iter().filter(|it| it.lease.is_some()).count() <= 1
            }),
            Property::always("I1 every later value builds on a chosen one", |_, state: &State| {
                let mut chosen = state.proposals.iter().enumerate().filter(|(_, it)| it.chosen);
                chosen.all(|(ballot, _)| {
                    state.proposals[ballot..].iter().all(|later| later.value == 0 || later.value >> ballot & 1 == 1)
                })
            }),
            Property::sometimes("a lease of the old voters outlasts the change", |model: &Self, state: &State| {
                let (first, mut new) = (&state.proposals[1], members(model.voters(List::New)));
                first.list == List::Old && first.lease.is_some() && new.all(|id| state.voters[id].phase == List::New)
            }),
            Property::sometimes("the new voters build on a value of the old ones", |_, state: &State| {
                let [_, first, second, ..] = &state.proposals;
                (first.list, second.list) == (List::Old, List::New) && first.chosen && second.lease.is_some()
            }),
        ]
    }
}
