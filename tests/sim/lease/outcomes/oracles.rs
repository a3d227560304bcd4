//! The outcomes that a user can observe. None of these checks refers to a protocol rule.

use super::world::{LEASE, Machine, Volatile, World};
use crate::cluster::{id, index};
use hotspare_core::lease::LeaseTerm;
use hotspare_core::startup::VoterState;
use hotspare_core::{Epoch, Timetable};

/// How many leases a recovery may take. This covers the backoff after a start that timed out.
const PATIENCE: u64 = 120;
const STEPS_MAX: u64 = 400_000;

impl World {
    /// Returns the machines on which the group runs or may start.
    pub fn active(&self) -> impl Iterator<Item = usize> {
        let is_active = |machine: &Machine| {
            machine.live.page.as_ref().is_some_and(|page| {
                (page.held || machine.live.running.is_some())
                    && self.written_off != Some(page.value.incarnation)
                    && machine
                        .live
                        .proof
                        .is_none_or(|(stopped, _)| stopped != page.value.incarnation)
                    && !machine
                        .clock(self.now)
                        .any_past(page.sent.plus(Timetable::new(page.lease).holder_validity()))
            })
        };
        (0..self.machines.len()).filter(move |machine| is_active(&self.machines[*machine]))
    }

    pub fn check_step(&mut self) {
        self.stats.events += 1;
        assert!(
            self.stats.events < STEPS_MAX,
            "no_spin: timers or messages without end"
        );
        if self.may_have_two_holders() {
            return;
        }
        let mut active = [None; 2];
        for machine in self.active() {
            if let Some(other) = active[self.machines[machine].group].replace(machine) {
                panic!("one_active: machines {other} and {machine} are both active");
            }
        }
        if let [Some(one), Some(other)] = active {
            let in_use = |live: &Volatile| live.running.map_or(0, |_| live.loaded);
            let shared = in_use(&self.machines[one].live) & in_use(&self.machines[other].live);
            assert!(
                shared == 0,
                "one_active: machines {one} and {other} both use the resources {shared:#b}"
            );
        }
        let Some(primary) = active[0] else { return };
        // The primary writes all the time, and a replica misses every write that does not wait for it.
        let live = &self.machines[primary].live;
        let Some(awaited) = live
            .awaited
            .filter(|_| live.running.is_some() && live.has_volume)
        else {
            return;
        };
        if awaited
            .iter()
            .all(|node| self.machines[index(node)].replicates())
        {
            for machine in self
                .machines
                .iter_mut()
                .filter(|machine| !awaited.contains(id(machine.node)))
            {
                if std::mem::take(&mut machine.up_to_date) || machine.missed_writers != 0 {
                    machine.missed_writers |= 1 << primary;
                }
            }
        }
    }

    pub fn check_promotion(&mut self, machine: usize, epoch: Epoch) {
        self.stats.acquisitions += 1;
        let is_stale = self.has_data
            && self.machines[machine].has_volume()
            && !self.machines[machine].up_to_date;
        assert!(
            !is_stale,
            "no_stale_promotion: machine {machine} lacks acknowledged writes"
        );
        let last = std::mem::replace(&mut self.last_epoch[self.machines[machine].group], epoch);
        assert!(
            epoch > last || self.scenario == super::Scenario::AddressPair,
            "epochs_grow: epoch {epoch} follows {last}"
        );
    }

    /// Checks a page that is about to be published, if it would thaw a group.
    pub fn check_resumption(&self, index: usize, term: LeaseTerm) {
        let machine = &self.machines[index];
        let now = machine.clock(self.now);
        let is_frozen = machine.live.page.is_some_and(|it| it.is_suspended(now));
        if is_frozen && term.held && !now.any_past(term.halt_at()) {
            let epoch = term.value.epoch;
            let last = self.last_epoch[machine.group];
            assert!(
                epoch >= last,
                "no_late_resumption: epoch {epoch} resumes after {last}"
            );
        }
    }

    /// Lets `span` pass, in which `primary` must keep its lease term.
    pub fn expect_to_stay(&mut self, primary: usize, span: u64) {
        let epoch = self.last_epoch[0];
        self.run(span);
        let has_stayed = self.last_epoch[0] == epoch && self.active().eq([primary]);
        assert!(
            has_stayed,
            "stays: machine {primary} has lost its lease term"
        );
    }

    /// Waits for a primary of each configured group.
    pub fn expect_primary(&mut self) {
        for group in 0..2 {
            if self.machines[0].config.resources(group) != 0 {
                self.expect_primary_of(group);
            }
        }
    }

    /// Waits for a primary, unless the surviving voters record no surviving candidate as in sync.
    fn expect_primary_of(&mut self, group: usize) {
        for _ in 0..PATIENCE {
            let voters = self.machines[0]
                .config
                .voters()
                .into_iter()
                .map(|voter| &self.machines[group * self.nodes + index(voter)]);
            let values = voters
                .filter(|voter| !voter.dead)
                .filter_map(|voter| voter.disk.register.accepted);
            let newest = values.max_by_key(|(ballot, _)| *ballot);
            let is_eligible = |node: &usize| {
                !self.machines[*node].dead
                    && !self.machines[*node].is_blank
                    && newest.is_none_or(|(_, value)| value.copies.is_in_sync(id(*node)))
            };
            let Some(eligible) = (0..self.machines[0].config.candidates).find(is_eligible) else {
                return self.run(LEASE * 4);
            };
            let before = self.last_epoch[group];
            if self.is_lock {
                self.request(eligible);
            }
            self.run(LEASE);
            if self.active().any(|it| self.machines[it].group == group)
                || (self.is_lock && self.last_epoch[group] > before)
            {
                return;
            }
        }
        panic!("has_primary: a healthy majority with an in-sync candidate has no primary");
    }

    /// Waits until every machine that is not dead votes.
    pub fn expect_voters(&mut self) {
        let votes = |world: &World, index: usize| {
            let machine = &world.machines[index];
            if world.is_disk(index) {
                return world.disk_votes(machine.group);
            }
            machine
                .live
                .arbiter
                .as_ref()
                .is_some_and(|it| matches!(it.state, VoterState::Voting(_)))
        };
        for _ in 0..PATIENCE {
            self.run(LEASE);
            if self.machines.iter().enumerate().all(|(index, it)| {
                it.dead || it.config.resources(it.group) == 0 || votes(self, index)
            }) {
                return;
            }
        }
        panic!("voters_return: a healthy voter never votes again");
    }
}
