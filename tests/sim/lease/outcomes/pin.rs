//! Pinned primaries and manual pairs: the file with the pin, takeovers, and what their operator may expect.

use super::Scenario;
use super::world::{Event, LEASE, LEASE_MAX, World};
use crate::cluster::{id, index};
use hotspare_core::Checkpoint;
use hotspare_core::lease::{Input, Lease, PinRecord};
use hotspare_core::message::Leave;

/// Long enough for a few rounds of messages and for the longest lease to expire.
const PIN_TIMEOUT: u64 = 4 * LEASE_MAX;

impl World {
    fn lease(&self, machine: usize) -> Option<&Lease> {
        self.machines[machine]
            .live
            .client
            .as_ref()
            .map(|client| &client.lease)
    }

    /// Starts a write. Until it has succeeded, the new record may be visible, durable or neither.
    pub fn store_pin(&mut self, machine: usize, process: u64, record: PinRecord) {
        match self.pick(4) {
            0 => self.make_pin_durable(machine, record),
            1 => self.machines[machine].live.cached_pin = Some(record),
            _ => {}
        }
        let fails = self.faults.is_some() && self.rng.one_in(6);
        let after = self.delay();
        self.schedule(
            after,
            Event::PinStored {
                machine,
                process,
                record: (!fails).then_some(record),
            },
        );
        if self.faults.is_some() && self.rng.one_in(4) {
            let after = self.rng.below(2 * after + 1);
            self.schedule(after, Event::Contest);
        }
    }

    /// Cuts the primary off while its pin changes, and makes a standby bid, which may have just lost its power.
    pub fn contest(&mut self) {
        let Some(primary) = self.active().next().filter(|_| self.faults.is_some()) else {
            return;
        };
        self.log(|| format!("machine {primary} is contested"));
        let standby = (primary + 1 + self.pick(self.candidates - 1)) % self.candidates;
        let kinds = if self.rng.one_in(2) {
            u64::MAX
        } else {
            self.rng.bits()
        };
        let span = LEASE + self.rng.below(3 * LEASE);
        self.isolate(primary, [kinds; 2], span);
        if self.rng.one_in(2) {
            self.power_off(standby);
            self.boot(standby);
        }
        self.input(standby, Input::Pause(false));
    }

    pub fn begin_shutdown(&mut self) {
        let Some(primary) = self.active().next() else {
            return;
        };
        let span = self.rng.below(2 * LEASE);
        self.isolate((primary + 1) % self.candidates, [u64::MAX; 2], span);
        for request in 0..4 {
            self.schedule(request * LEASE / 4, Event::VotersLeave(primary));
        }
        self.schedule(span, Event::Contest);
    }

    pub fn announce_shutdown(&mut self, primary: usize) {
        for voter in self.other_nodes(primary).map(id) {
            let leave = Leave::Now;
            self.input(primary, Input::VoterLeaving { voter, leave });
        }
    }

    pub fn pin_stored(&mut self, machine: usize, process: u64, record: Option<PinRecord>) {
        if self.machines[machine]
            .live
            .client
            .as_ref()
            .is_some_and(|client| client.process == process)
        {
            self.log(|| format!("machine {machine} has stored {record:?}"));
            if let Some(record) = record {
                self.make_pin_durable(machine, record);
            }
            self.input(machine, Input::PinStored(record.is_some()));
        }
    }

    fn make_pin_durable(&mut self, machine: usize, record: PinRecord) {
        self.machines[machine].pin = record;
        self.machines[machine].live.cached_pin = None;
    }

    /// Runs `force --takeover-from` on `machine` if the node that it waits for is really off.
    pub fn take_over_if_off(&mut self, machine: usize) {
        let from = self.lease(machine).and_then(Lease::depends_on).map(index);
        if let Some(from) = from.filter(|from| !self.machines[*from].is_on()) {
            self.take_over(machine, from);
        }
    }

    /// Requests a takeover, and returns whether it was accepted.
    pub fn take_over(&mut self, machine: usize, from: usize) -> bool {
        self.input(machine, Input::Tick);
        let verdict = self
            .lease(machine)
            .map(|lease| lease.check_takeover(id(from)));
        self.log(|| format!("machine {machine} takes over from {from}: {verdict:?}"));
        let is_accepted = verdict == Some(Ok(()));
        if is_accepted {
            // The operator gives up the last writes of that node, but none that another primary has acknowledged.
            for replica in self
                .machines
                .iter_mut()
                .filter(|replica| replica.missed_writers == 1 << from)
            {
                replica.resync();
            }
        }
        let request = self.unique();
        self.input(
            machine,
            Input::Takeover {
                request,
                from: id(from),
            },
        );
        is_accepted
    }

    /// Ends the pause, and with it the pin.
    pub fn resume(&mut self) {
        self.run(LEASE * 10);
        (0..self.candidates).for_each(|machine| self.input(machine, Input::Pause(false)));
        self.settle();
        self.run(PIN_TIMEOUT);
    }

    /// Checks that a primary that is pinned, or in a manual pair, outlives all others, and that it can be replaced.
    pub fn exercise_pin(&mut self) {
        let Some(primary) = self.active().next() else {
            return;
        };
        let standby = (primary + 1) % self.candidates;
        if self.scenario == Scenario::Pin {
            self.input(standby, Input::Pin);
            self.run(PIN_TIMEOUT);
            let is_effective = self
                .lease(primary)
                .is_some_and(|lease| lease.pin_status().effective);
            assert!(
                is_effective,
                "pins: the pin of a healthy cluster is not effective"
            );
        }
        // A takeover from a primary that is reachable must be refused.
        self.take_over(standby, primary);
        self.expect_to_stay(primary, LEASE);
        match self.pick(8) {
            0 | 1 => self.take_over_by_mistake(primary, standby),
            2 if self.has_data => self.restart_dropped_standby(primary, standby),
            3 if self.has_data => self.lose_solo_register(primary, standby),
            _ => self.run_alone(primary, standby),
        }
        (0..self.nodes).for_each(|machine| self.revive(machine));
        self.resume();
    }

    fn run_alone(&mut self, primary: usize, standby: usize) {
        let span = LEASE_MAX * 4;
        if self.rng.one_in(2) {
            self.isolate(primary, [u64::MAX; 2], span + LEASE);
            if self.scenario == Scenario::Pin && self.rng.one_in(2) {
                // The standby is restored from a snapshot that predates the pin.
                self.power_off(standby);
                self.machines[standby].pin = PinRecord::default();
                self.machines[standby].pause = Default::default();
                self.boot(standby);
            }
            self.request(standby);
        } else {
            self.other_nodes(primary)
                .for_each(|machine| self.kill(machine));
        }
        for _ in 0..64 {
            let checkpoint = Checkpoint::at(self.last_epoch[0], self.unique());
            match self.pick(16) {
                0 => self.reload(primary),
                1 if self.has_data => self.replicate(Some(standby)),
                _ => self.input(primary, Input::Noted(checkpoint)),
            }
            self.expect_to_stay(primary, span / 64);
        }
        if self.rng.one_in(2) {
            self.replace_primary(primary, standby);
        }
    }

    fn other_nodes(&self, machine: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.nodes).filter(move |other| *other != machine)
    }

    /// Takes over from a primary that has died, and checks that its return does not disturb the new one.
    fn replace_primary(&mut self, primary: usize, standby: usize) {
        if self.rng.one_in(2) || !self.machines[standby].is_on() {
            (0..self.nodes).for_each(|machine| self.revive(machine));
            self.settle();
        }
        self.kill(primary);
        self.run(LEASE_MAX * 2);
        let is_accepted = self.take_over(standby, primary);
        self.run(LEASE_MAX * 2);
        let is_listed = |voter: usize| {
            self.machines[voter]
                .disk
                .register
                .accepted
                .is_some_and(|(_, value)| value.copies.is_in_sync(id(standby)))
        };
        if !self.other_nodes(primary).all(is_listed) || !(is_accepted || is_listed(primary)) {
            return; // a voter knows that this replica has missed writes
        }
        assert!(
            self.active().eq([standby]),
            "takes_over: a takeover from a dead primary fails"
        );
        self.replicate(None);
        self.expect_to_stay(standby, LEASE);
        self.revive(primary);
        if self.rng.one_in(2) {
            // The registers alone must then show which of the two was primary last.
            self.power_off(standby);
        } else {
            self.expect_to_stay(standby, LEASE_MAX * 4);
        }
    }
}
