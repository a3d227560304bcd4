//! Mishaps after a pinned or manual primary has changed the in-sync set with its own voter alone.

use super::network::{KINDS, RENEWALS};
use super::world::{Event, LEASE, LEASE_MAX, World};
use hotspare_core::Checkpoint;
use hotspare_core::lease::{GateOutcome, Input};
use hotspare_core::startup::StoredRegister;

impl World {
    /// Takes over from a primary that is only cut off or frozen. Each kind of message then gets through at its own time.
    pub fn take_over_by_mistake(&mut self, primary: usize, standby: usize) {
        let epoch = self.last_epoch[0];
        for kind in 0..KINDS {
            for kinds in [[1 << kind, 0], [0, 1 << kind]] {
                let span = LEASE_MAX * 6 + self.rng.below(LEASE_MAX * 3);
                self.isolate(primary, kinds, span);
            }
        }
        self.replicate(Some(standby));
        self.run(LEASE_MAX * 2);

        if self.suspends && self.rng.one_in(2) {
            self.machines[primary].live.frozen_until = self.now + LEASE_MAX * 2;
        }
        self.written_off = self.machines[primary].live.running;
        self.take_over(standby, primary);
        self.run(LEASE_MAX * 2);
        assert!(
            self.active().eq([standby]),
            "takes_over: a takeover from a silent primary fails"
        );
        self.replicate(Some(primary));

        for _ in 0..64 {
            let checkpoint = Checkpoint::at(epoch, self.unique());
            match self.pick(48) {
                0 => self.stop(primary, GateOutcome::Died),
                1 | 2 => self.reload(primary),
                3 => self.reload(standby),
                _ => self.input(primary, Input::Noted(checkpoint)),
            }
            self.expect_to_stay(standby, LEASE_MAX / 8);
        }
        self.written_off = None;
    }

    /// Restarts a standby that has learned only from the dead primary's voter that it is out of sync.
    pub fn restart_dropped_standby(&mut self, primary: usize, standby: usize) {
        self.drop_alone(primary, standby, [0b111 << RENEWALS, 0]);
        self.reload(standby);
        self.run(LEASE_MAX * 2);
        assert!(
            !self.take_over(standby, primary),
            "no_stale_promotion: a standby that knew of its missing writes takes over"
        );
    }

    /// Erases the primary's register, and lets the standby bid first when that voter has recovered.
    pub fn lose_solo_register(&mut self, primary: usize, standby: usize) {
        self.drop_alone(primary, standby, [u64::MAX; 2]);
        self.machines[primary].disk = StoredRegister::default();
        self.stats.rejoined += 1;
        self.revive(primary);
        self.machines[primary].live.client = None;
        self.expect_voters();

        self.request(standby);
        self.run(LEASE_MAX * 2);
        self.schedule(0, Event::StartDaemons(primary));
    }

    /// Makes the primary drop the standby while `kinds` of its messages are lost, and then die.
    fn drop_alone(&mut self, primary: usize, standby: usize, kinds: [u64; 2]) {
        self.isolate(primary, kinds, LEASE_MAX + LEASE);
        self.replicate(Some(standby));
        self.run(LEASE_MAX);
        self.kill(primary);
    }
}
