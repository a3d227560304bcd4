//! Power failure, boot and lease client startup.

use crate::cluster::{SimEvent, World};
use crate::node::ms;
use crate::systemd::{Kind, Mode, State};
use hotspare_core::lease::{GuardEvidence, LeaseConfig, ReplicaState};
use std::time::Duration;

impl World {
    pub fn power_off(&mut self, node: usize) {
        if !self.nodes[node].powered {
            return;
        }
        self.log(|| format!("node {node}: power cut"));
        self.stats.crashes += 1;
        let units = self.units.clone();
        self.nodes[node].cut_power(&units);
        let off = self.rng.below(crate::node::span(self.profile.lease) * 4);
        self.at(self.now + off, SimEvent::PowerOn(node));
    }

    pub fn power_on(&mut self, node: usize) {
        if self.nodes[node].powered {
            return;
        }
        let (now, spread) = (self.now, self.profile.clock_spread_ppm);
        let (state, rng) = (&mut self.nodes[node], &mut self.rng);
        state.power_on(now, spread, rng);
        let boot = state.boot;
        self.log(|| format!("node {node}: boots"));
        let (voter, lease) = (self.rng.below(ms(500)), self.rng.below(ms(500)));
        self.at(now + voter, SimEvent::StartVoter { node, boot });
        if self.nodes[node].candidate {
            self.at(now + lease, SimEvent::StartLease { node, boot });
            let volumes = if self.profile.data {
                self.profile.groups
            } else {
                0
            };
            for group in 0..volumes {
                self.maybe_restore(node, group);
                self.at(now + lease, SimEvent::Write { node, group, boot });
            }
        }
    }

    pub fn start_lease(&mut self, node: usize, boot: u64) {
        if self.nodes[node].boot != boot || !self.nodes[node].powered {
            return;
        }
        let wakes = self.nodes[node].asleep_until;
        if self.now < wakes {
            return self.at(wakes + ms(1), SimEvent::StartLease { node, boot });
        }
        let units = self.units.clone();
        self.nodes[node].stopped_until = 0;
        self.log(|| format!("node {node}: lease client starts"));
        for group in 0..self.profile.groups {
            let mut candidates = self.candidates();
            candidates.rotate_left(group % self.profile.candidates);
            let config = LeaseConfig {
                me: self.nodes[node].id,
                candidates,
                voters: self.nodes[node].voters.clone(),
                timetable: self.timetable(node),
                boot_grace: Duration::from_secs(5),
                hold_down: Duration::from_secs(3),
                uplink_lag: Duration::from_millis(300),
                failback: false,
                automatic: true,
                prepares: self.prepares,
                moves_per_hour: 0,
                epoch_floor: hotspare_core::Epoch(0),
                data: self.nodes[node].data.then(|| ReplicaState {
                    is_initial: node == group % self.profile.candidates,
                    promotable: true,
                }),
                abandoned: None,
                fence: self.fence_config(node),
            };
            let (seed, now) = (self.rng.bits(), self.now);
            let stamp = self.nodes[node].clock.read(now);
            let part = &mut self.nodes[node].parts[group];
            let mut lease =
                hotspare_core::lease::Lease::new(config, stamp, boot, seed).with_pause(part.pause);
            if std::mem::take(&mut part.left_prestart) {
                lease.cancel_previous_prestart();
            }
            part.paused = part.pause.on;
            part.lease = Some(lease.resume(
                part.page,
                GuardEvidence {
                    claimed: part.claim.is_some(),
                    proof: part.proof,
                },
            ));
            (part.take, part.ordered) = (false, false);
            // Both hotspare-leased.service and multi-user.target pull in hotspare-enter.service.
            if part.manager.state(units.multi_user) == State::Inactive {
                self.job((node, group), units.multi_user, Kind::Start, Mode::Replace);
            }
            self.settle(node, group);
            if !self.nodes[node].uplink {
                self.lease(node, group, crate::faults::impairment(node, false)); // the uplink checks report again after reconnecting
            }
        }
    }
}
