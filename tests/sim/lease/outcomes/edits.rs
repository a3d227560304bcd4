//! Edits that reach the nodes one by one, are rolled back and meet a reinstalled node. A primary follows them in steps.

use super::Scenario;
use super::faults::{Fault, RESTARTS, WITHOUT_RESTARTS};
use super::resources::ALL_RESOURCES;
use super::world::{Config, Event, LEASE, Machine, World};
use hotspare_core::Incarnation;
use hotspare_core::lease::{GateOutcome, Input, ReplicaState};
use hotspare_core::startup::StoredRegister;

impl Machine {
    /// Returns whether the volume is in effect. A running group has it until a step has closed it.
    pub fn has_volume(&self) -> bool {
        match self.live.running {
            Some(_) => self.live.has_volume,
            None => !self.config.lacks_volume,
        }
    }

    /// Returns whether its replica can confirm a write.
    pub fn replicates(&self) -> bool {
        self.is_on() && self.has_volume()
    }
}

impl World {
    /// Draws an edit. It regroups the resources, which can add or remove a group, adds or removes a candidate, or removes
    /// the volume or brings it back.
    pub fn draw_edit(&mut self) -> impl Fn(&mut Config) + use<> {
        let scenario = self.scenario;
        let regrouped = self.rng.below(ALL_RESOURCES + 1);
        let choice = self.pick(2);
        move |config| match scenario {
            Scenario::CandidateChange => config.candidates = 2 + choice,
            Scenario::VolumeRemoval => config.lacks_volume = choice == 0,
            _ => config.regrouped = regrouped,
        }
    }

    /// Gives all nodes the same configuration again. One of them may have been reinstalled before that.
    pub fn finish_edit(&mut self) {
        if !self.scenario.has_disk() && self.rng.one_in(2) {
            self.reinstall();
            let faults = [WITHOUT_RESTARTS, RESTARTS].concat();
            let span = self.rng.below(LEASE * 12);
            self.storm(span, &faults, Some(Fault::ConfigChanges));
        }
        let edit = self.draw_edit();
        self.roll_out(edit);
        self.settle();
    }

    /// Erases a node's registers, reservations and replica.
    fn reinstall(&mut self) {
        let node = self.pick(self.nodes);
        self.log(|| format!("node {node} is reinstalled"));
        self.power_off(node);
        for part in self.host(node) {
            let machine = &mut self.machines[part];
            machine.disk = StoredRegister::default();
            machine.owners.clear();
            machine.up_to_date = false;
            machine.is_blank = self.has_data;
        }
        self.stats.rejoined += 1;
    }

    /// Completes the sync of a replica, which may have been blank.
    pub fn sync_replica(&mut self, machine: usize) {
        self.machines[machine].resync();
        if std::mem::take(&mut self.machines[machine].is_blank) {
            let state = ReplicaState {
                is_initial: false,
                promotable: true,
            };
            self.input(machine, Input::Data(state));
        }
    }

    /// Schedules the step of a running group that has more than its configuration, or lacks its volume.
    pub fn begin_step(&mut self, machine: usize) {
        let Machine {
            config,
            group,
            live,
            ..
        } = &self.machines[machine];
        let is_due =
            live.loaded & !config.resources(*group) != 0 || live.has_volume == config.lacks_volume;
        if let Some(term) = live.running.filter(|_| is_due) {
            let after = self.rng.below(2 * LEASE);
            self.schedule(after, Event::Step(machine, term));
        }
    }

    /// Stops what has left the group, opens or closes its volume, and then reconfigures the lease client.
    pub fn step(&mut self, index: usize, term: Incarnation) {
        let machine = &mut self.machines[index];
        if machine.live.running != Some(term) || machine.live.stopping {
            return;
        }
        let opens = !machine.config.lacks_volume && !machine.live.has_volume;
        if opens && machine.is_blank {
            return self.stop(index, GateOutcome::Stopped);
        }
        assert!(
            !opens || machine.up_to_date,
            "no_stale_promotion: machine {index} opens a volume that lacks acknowledged writes"
        );
        machine.live.loaded &= machine.config.resources(machine.group);
        machine.live.has_volume = !machine.config.lacks_volume;
        self.log(|| format!("machine {index} has completed a step"));
        self.restart_client(index);
    }

    pub fn restart_client(&mut self, machine: usize) {
        if self.machines[machine].live.client.take().is_some() {
            self.start_client(machine);
        }
    }
}
