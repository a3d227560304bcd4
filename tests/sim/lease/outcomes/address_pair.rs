//! Two machines that fail over an address without a third vote.

use super::faults::{RESTARTS, WITHOUT_RESTARTS};
use super::world::{Event, LEASE, LEASE_MAX, World};
use hotspare_core::lease::Input;

const PROBE_INTERVAL: u64 = 100_000_000;
/// How soon after a split one holder must be left.
const HEALING_TIME: u64 = 500_000_000;

impl World {
    pub fn may_have_two_holders(&self) -> bool {
        self.split_until != 0 && self.now < self.split_until + HEALING_TIME
    }

    /// Reports a vacancy to each node that asks and hears no answer.
    pub fn probe_address(&mut self) {
        self.schedule(PROBE_INTERVAL, Event::ProbeAddress);
        for machine in 0..2 {
            let live = &self.machines[machine].live;
            let asks = live.frozen_until <= self.now
                && live.client.as_ref().is_some_and(|it| it.lease.is_alone());
            let answers =
                self.split_until <= self.now && self.machines[1 - machine].live.running.is_some();
            if asks && !answers {
                self.input(machine, Input::Vacant);
            }
        }
    }

    fn expect_holder(&mut self, machine: usize, within: u64) {
        self.run(within);
        assert!(
            self.active().eq([machine]),
            "takes_over: machine {machine} does not have the address"
        );
    }

    pub fn exercise_address_pair(&mut self) {
        self.probe_address();
        // Whatever the registers contain after random faults, one holder must remain.
        self.split_until = self.now + LEASE * 34;
        self.storm(LEASE * 24, &[WITHOUT_RESTARTS, RESTARTS].concat(), None);
        self.settle();

        for _ in 0..6 {
            let primary = self
                .active()
                .next()
                .expect("has_primary: the pair has settled");
            let standby = 1 - primary;
            let span = LEASE_MAX * 2 + self.rng.below(LEASE_MAX);
            match self.pick(4) {
                0 => {
                    // A firewall lets the probes pass.
                    self.isolate(primary, [u64::MAX; 2], span);
                    self.expect_to_stay(primary, span * 2);
                }
                1 => {
                    self.isolate(primary, [u64::MAX; 2], span);
                    self.split_until = self.now + span;
                    self.expect_holder(standby, span + HEALING_TIME);
                    self.expect_to_stay(standby, span);
                }
                choice => {
                    self.kill(primary);
                    if choice == 2 {
                        self.power_off(standby);
                    }
                    self.expect_holder(standby, LEASE_MAX * 3 / 2);
                    self.revive(primary);
                    self.expect_to_stay(standby, span);
                }
            }
        }
    }
}
