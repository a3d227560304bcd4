//! The course of a run, and the operator's procedures.

use super::Scenario;
use super::faults::{Fault, RESTARTS, WITHOUT_RESTARTS};
use super::world::{Config, Event, LEASE, Machine, World};
use hotspare_core::lease::GateOutcome;
use hotspare_core::quorum_override::QuorumOverride;
use hotspare_core::startup::StoredRegister;
use hotspare_core::voter_change::ChangeStage;

const WITNESS: usize = 2;

impl World {
    pub fn play(&mut self) {
        (0..self.machines.len()).for_each(|machine| self.boot(machine));
        self.expect_voters();
        self.expect_primary();
        self.replicate(None);
        if self.scenario == Scenario::AddressPair {
            return self.exercise_address_pair();
        }
        let procedure: Option<fn(&mut World)> = match self.scenario {
            Scenario::FencePair => Some(World::break_voter_of_pair),
            Scenario::Force => Some(World::force),
            Scenario::RestoredWitness => Some(World::restore_witness),
            Scenario::ClonedMachine => Some(World::boot_clone),
            Scenario::GroupAddedAgain => Some(World::add_group_again),
            Scenario::FiveVoters | Scenario::Lock => Some(World::replace_node),
            Scenario::Regrouping
            | Scenario::DiskRegrouping
            | Scenario::CandidateChange
            | Scenario::VolumeRemoval => Some(World::finish_edit),
            Scenario::QuorumDisk => Some(World::exercise_disk),
            Scenario::Pin | Scenario::ManualPair => Some(World::exercise_pin),
            Scenario::ThreeVoters | Scenario::VoterChange | Scenario::AddressPair => None,
        };
        if self.scenario == Scenario::VoterChange && self.rng.one_in(2) {
            self.hurry_voter_change();
        }
        let faults = [WITHOUT_RESTARTS, RESTARTS].concat();
        let span = self.rng.below(
            LEASE
                * if procedure.is_some() && self.scenario.faults().is_empty() {
                    12
                } else {
                    36
                },
        );
        let is_edited = self.scenario.is_edited();
        self.storm(span, &faults, is_edited.then_some(Fault::ConfigChanges));
        if let Some(procedure) = procedure {
            if !is_edited {
                self.settle();
            }
            self.log(|| "the operator begins".into());
            procedure(self);
            if self.rng.one_in(2) {
                self.storm(span, &faults, None);
            }
        }
        (0..self.machines.len()).for_each(|machine| self.set_stage(machine, ChangeStage::Joint));
        for _ in 0..(self.machines[0].config.voters().len() - 1) / 2 {
            let machine = self.pick(self.machines.len());
            self.kill(machine);
        }
        self.run(LEASE * 4);
        self.expect_primary();
    }

    /// Waits until the cluster is healthy.
    pub fn settle(&mut self) {
        self.run(LEASE * 10);
        self.expect_voters();
        self.expect_primary();
        self.replicate(None);
        self.run(LEASE * 3);
    }

    pub fn kill(&mut self, machine: usize) {
        self.host(machine)
            .for_each(|part| self.machines[part].dead = true);
        self.power_off(machine);
    }

    pub fn revive(&mut self, machine: usize) {
        self.host(machine)
            .for_each(|part| self.machines[part].dead = false);
        self.boot(machine);
    }

    pub fn set_stage(&mut self, machine: usize, stage: ChangeStage) {
        if let Some(change) = self.machines[machine]
            .config
            .change
            .as_mut()
            .filter(|change| change.stage != stage)
        {
            change.stage = stage;
            self.reload(machine);
        }
    }

    /// Deploys the last two stages together, without waiting for the voters. The last one reaches random nodes first, or
    /// the standbys, as in a rolling deployment.
    fn hurry_voter_change(&mut self) {
        let primary = if self.rng.one_in(3) {
            None
        } else {
            self.active().next()
        };
        for machine in 0..self.nodes {
            let is_ahead = match primary {
                Some(primary) => machine < self.candidates && machine != primary,
                None => self.rng.one_in(3),
            };
            let stage = if is_ahead {
                ChangeStage::Done
            } else {
                ChangeStage::Joint
            };
            self.set_stage(machine, stage);
        }
    }

    /// Applies a change of the configuration on one node after the other, in any order.
    pub fn roll_out(&mut self, edit: impl Fn(&mut Config)) {
        let mut remaining: Vec<usize> = (0..self.nodes).collect();
        while !remaining.is_empty() {
            let next = self.pick(remaining.len());
            let machine = remaining.swap_remove(next);
            edit(&mut self.machines[machine].config);
            self.reload(machine);
            let pause = self.rng.below(LEASE / 2);
            self.run(pause);
        }
    }

    /// Reinstalls a node that is not active, which loses its register.
    fn replace_node(&mut self) {
        let machine = self.any_inactive();
        self.power_off(machine);
        self.machines[machine].disk = StoredRegister::default();
        self.stats.rejoined += 1;
        self.expect_voters();
    }

    fn any_inactive(&mut self) -> usize {
        let primary = self.active().next().unwrap_or(0);
        (primary + 1 + self.pick(self.machines.len() - 1)) % self.machines.len()
    }

    fn break_voter_of_pair(&mut self) {
        if self.rng.one_in(2) {
            return self.replace_node();
        }
        let machine = self.any_inactive();
        self.machines[machine].live.arbiter = None;
        self.run(LEASE * 4);
        self.expect_primary();
        self.schedule(0, Event::StartDaemons(machine));
    }

    fn force(&mut self) {
        if self.nodes > 3 {
            self.force_with_three_survivors();
        } else if !self.has_data || self.rng.one_in(2) {
            self.force_and_restore();
        }
        if self.has_data {
            self.force_data();
        }
    }

    /// `force --lost` on one survivor, and `--back` and `--vote` for the others.
    fn force_and_restore(&mut self) {
        let survivor = self.pick(2);
        let mut lost = [1 - survivor, WITNESS];
        lost.rotate_left(self.pick(2));
        if self.suspends && !self.has_data {
            // Only the lost voters know that a suspended survivor has been replaced.
            self.isolate(survivor, [u64::MAX; 2], LEASE * 5);
            self.run(LEASE * 4);
        }
        lost.into_iter().for_each(|machine| self.kill(machine));
        let names = lost.map(|machine| machine.to_string());
        self.roll_out(|config| {
            config.forced = QuorumOverride::next(Some(&config.forced), &names, "fire")
        });
        self.expect_primary();
        let together = 1 + self.pick(2);
        for batch in lost.chunks(together) {
            for &machine in batch {
                self.roll_out(|config| config.forced.back.push(machine.to_string()));
                self.revive(machine);
            }
            for &machine in batch {
                self.expect_voters();
                if self.rng.one_in(2) {
                    self.settle();
                }
                self.roll_out(|config| config.forced.votes.push(machine.to_string()));
            }
        }
    }

    /// `force --lost` leaves both candidates and the witness. Only the primary's voter knows that the standby has missed
    /// writes, and it may be the last to return.
    fn force_with_three_survivors(&mut self) {
        let primary = self.active().next().unwrap_or(0);
        let outdated = [1 - primary, WITNESS];
        outdated.into_iter().for_each(|machine| self.kill(machine));
        self.replicate(None);
        self.run(LEASE * 2);
        let lost = WITNESS + 1..self.nodes;
        let names: Vec<String> = lost.clone().map(|machine| machine.to_string()).collect();
        lost.for_each(|machine| self.kill(machine));
        if self.rng.one_in(2) {
            self.kill(primary);
        }
        outdated
            .into_iter()
            .for_each(|machine| self.revive(machine));
        self.run(LEASE * 4);
        self.roll_out(|config| {
            config.forced = QuorumOverride::next(Some(&config.forced), &names, "fire")
        });
        self.run(LEASE * 6);
        self.revive(primary);
        self.expect_voters();
        self.expect_primary();
    }

    /// `force --volume` or `--replica` promotes a replica that has missed writes. The primary is dead, or its replica
    /// unit was restored from a backup.
    fn force_data(&mut self) {
        self.settle();
        let Some(primary) = self.active().next() else {
            return;
        };
        self.replicate(Some(1 - primary));
        self.run(LEASE);
        let recorded = self.machines[primary]
            .disk
            .register
            .accepted
            .expect("there is a primary")
            .1;
        if self.has_replica_unit && self.rng.one_in(2) {
            self.machines[primary].unfit = true;
            self.stop(primary, GateOutcome::Died);
            self.run(LEASE * 2);
        } else {
            self.kill(primary);
        }
        self.machines[1 - primary].resync();
        self.roll_out(|config| {
            // A stored configuration may record this as a quorum override as well.
            if config.forced.count > 0 {
                config.forced =
                    QuorumOverride::next(Some(&config.forced), &[], "the disk was destroyed");
            }
            config.abandoned = Some((recorded.copies.generation, 1 - primary));
        });
        self.machines[primary].unfit = false;
        self.revive(primary);
        self.settle();
    }

    /// Restores the witness from a snapshot while the standby is away. The primary outlives that by a few leases.
    fn restore_witness(&mut self) {
        let Some(primary) = self.active().next() else {
            return;
        };
        let snapshot = self.machines[WITNESS].disk;
        self.kill(1 - primary);
        self.replicate(None);
        self.run(LEASE * 2);
        self.power_off(WITNESS);
        self.machines[WITNESS].disk = snapshot;
        match self.pick(3) {
            // Only the primary's voter can repair the register, and the arbiter restarts before that.
            0 => {
                self.machines[primary].live.client = None;
                self.boot(WITNESS);
                self.machines[WITNESS].live.arbiter = None;
                self.start_arbiter(WITNESS);
            }
            // A snapshot with memory resumes without a boot, so only the holder can repair it.
            1 => {
                self.boot(WITNESS);
                if let Some((_, memory)) = &mut self.machines[WITNESS].live.memory {
                    memory.must_catch_up = false;
                }
                self.machines[WITNESS].live.arbiter = None;
                self.start_arbiter(WITNESS);
            }
            _ => {}
        }
        self.run(LEASE * 8);
        self.kill(primary);
        self.revive(1 - primary);
        self.run(LEASE * 6);
        self.revive(primary);
    }

    /// Boots an image of a candidate's disk at another address. Links fail only after the others have seen both.
    fn boot_clone(&mut self) {
        let node = self.pick(self.candidates);
        let Machine {
            config,
            disk,
            up_to_date,
            ..
        } = &self.machines[node];
        self.machines.push(Machine {
            node,
            config: config.clone(),
            disk: *disk,
            up_to_date: *up_to_date,
            ..Machine::default()
        });
        let clone = self.machines.len() - 1;
        self.boot(clone);
        self.run(LEASE * 6);
        self.storm(LEASE * 8, WITHOUT_RESTARTS, None);
        self.settle();
        self.kill(clone);
    }

    /// Removes the group, and adds it again after the witness has been replaced twice.
    fn add_group_again(&mut self) {
        (0..self.machines.len()).for_each(|machine| self.kill(machine));
        self.machines[WITNESS].disk = StoredRegister::default();
        self.roll_out(|config| config.generation += 2);
        (0..self.machines.len()).for_each(|machine| self.revive(machine));
        self.expect_voters();
    }
}
