//! Two groups whose address and units move between them. Each node has one machine for each group.

use super::world::{Config, World};
use crate::seeded::{ModelFault, is_seeded};
use hotspare_core::GroupId;
use hotspare_core::message::{FromVoter, ToVoter};
use hotspare_core::resources::{Admission, Owner, Reservations, ResourceId, ResourceSet};

/// A set of resources, with one bit for each.
pub type ResourceBits = u64;
/// An address and two units.
pub const ALL_RESOURCES: ResourceBits = 0b111;

impl Config {
    /// Returns the resources of `group`. A group without any is not in the configuration.
    pub fn resources(&self, group: usize) -> ResourceBits {
        [ALL_RESOURCES & !self.regrouped, self.regrouped][group]
    }

    fn owner(&self, group: usize) -> Owner {
        Owner {
            group: GroupId(group as u64),
            lease: self.timetable().lease,
        }
    }
}

pub fn resource_set(bits: ResourceBits) -> ResourceSet {
    (0..ALL_RESOURCES.count_ones())
        .filter(|bit| bits >> bit & 1 == 1)
        .map(|bit| ResourceId(bit.into()))
        .collect()
}

impl World {
    /// Returns the machines that share a power supply, a clock and a configuration with `machine`, including itself.
    pub fn host(&self, machine: usize) -> impl Iterator<Item = usize> + use<> {
        let node = self.machines[machine].node;
        let (first, end) = if self.scenario.has_two_groups() {
            (node, 2 * self.nodes)
        } else {
            (machine, machine + 1)
        };
        (first..end).step_by(self.nodes)
    }

    /// Loads the reservations of a starting arbiter.
    pub fn restore_reservations(&mut self, node: usize) {
        let host = &mut self.machines[node];
        let stored = host
            .owners
            .iter()
            .copied()
            .filter(|_| !is_seeded(ModelFault::ReservationsForgotten));
        host.live.reservations = Reservations::restore(host.clock(self.now), stored);
        self.store_reservations(node);
    }

    fn store_reservations(&mut self, node: usize) {
        let host = &mut self.machines[node];
        let now = host.clock(self.now);
        let config = &host.config;
        let owners = |group| {
            resource_set(config.resources(group))
                .into_iter()
                .map(move |it| (it, config.owner(group)))
        };
        host.live
            .reservations
            .anticipate(now, (0..2).flat_map(owners));
        host.owners = host.live.reservations.owners().collect();
    }

    /// Reserves the resources of a request, or returns the refusal.
    pub fn reserve(
        &mut self,
        machine: usize,
        resources: ResourceBits,
        message: &ToVoter,
    ) -> Option<FromVoter> {
        if !self.scenario.has_two_groups() || is_seeded(ModelFault::NoReservations) {
            return None;
        }
        let node = self.machines[machine].node;
        let owner = self.machines[machine]
            .config
            .owner(self.machines[machine].group);
        let host = &mut self.machines[node];
        let now = host.clock(self.now);
        match host
            .live
            .reservations
            .admit(now, owner, &resource_set(resources), message)
        {
            Admission::Proceed => {}
            Admission::Persist => self.store_reservations(node),
            Admission::Refuse(reply) => return Some(reply),
        }
        None
    }
}
