//! A minimal replicated log that tests the in-sync set in the register without relying on clocks. Disks are reliable,
//! but frames can be lost, delayed and reordered.

use crate::cluster::{SimEvent, World, id, index};
use crate::node::span;
use crate::seeded::{ModelFault, is_seeded};
use hotspare_core::lease::Input;
use hotspare_core::{InSyncSet, NodeSet};
use std::collections::BTreeMap;

/// The durable state of a replica.
#[derive(Clone, Debug, Default)]
pub struct Replica {
    pub log: Vec<u64>,
    /// D6, D7: the epoch and the number of the frame that was taken in last; older ones are refused.
    last: (u64, u64),
}

/// The primary's volatile view of the replicas.
#[derive(Clone, Debug, Default)]
pub struct Writer {
    epoch: u64,
    /// When it began.
    since: u64,
    /// The number of acknowledged log entries.
    acked: usize,
    /// The set requested from the voters.
    wanted: Option<NodeSet>,
    /// Each replica's log length and the time of its last progress.
    pub has: BTreeMap<usize, (usize, u64)>,
}

/// A log suffix from the primary, or a replica's reply.
#[derive(Clone, Debug)]
pub enum Frame {
    Copy {
        epoch: u64,
        frame: u64,
        from: usize,
        writes: Vec<u64>,
    },
    Has {
        epoch: u64,
        length: usize,
    },
}

/// All acknowledged writes of a group, in order.
#[derive(Debug, Default)]
pub struct Acknowledged(pub Vec<u64>);

impl World {
    /// Runs one step of the primary's volume.
    pub fn write(&mut self, node: usize, group: usize, boot: u64) {
        let pause = span(self.profile.lease) / 5 + self.rng.below(span(self.profile.lease) / 5);
        if self.nodes[node].boot != boot || !self.nodes[node].powered {
            return;
        }
        self.at(self.now + pause, SimEvent::Write { node, group, boot });
        let now = self.now;
        if !self.nodes[node].runs(now) {
            return;
        }
        if self.profile.replica_unit {
            self.manage_replica(node, group);
        }
        let part = &mut self.nodes[node].parts[group];
        let ready = part
            .lease
            .as_ref()
            .and_then(|lease| lease.ack_set())
            .zip(part.page.filter(|page| page.held));
        let serves = ready
            .filter(|_| part.gate.is_some())
            .map(|(_, page)| page.value.epoch.0);
        let Some(epoch) = (if self.profile.replica_unit {
            part.unit.writable
        } else {
            serves
        }) else {
            part.writer = Writer::default();
            return;
        };
        if part.replica.last.0 > epoch {
            return; // D6: the local replica has seen a later epoch
        }
        if part.writer.epoch != epoch {
            // Adopt the predecessor's unacknowledged writes.
            part.writer = Writer {
                epoch,
                since: now,
                ..Writer::default()
            };
            part.replica.last = part.replica.last.max((epoch, 0));
        }
        self.written += 1;
        let write = self.written;
        self.nodes[node].parts[group].replica.log.push(write);
        for other in (0..self.profile.candidates).filter(|other| *other != node) {
            let part = &mut self.nodes[node].parts[group];
            // Write numbers keep growing when the writer restarts within an epoch (D7).
            let (log, frame) = (&part.replica.log, write);
            let from = part
                .writer
                .has
                .get(&other)
                .map_or(0, |(length, _)| *length)
                .min(log.len());
            let frame = Frame::Copy {
                epoch,
                frame,
                from,
                writes: log[from..].to_vec(),
            };
            self.send_frame(node, other, group, frame);
        }
        self.acknowledge(node, group);
        self.adjust(node, group);
    }

    fn send_frame(&mut self, from: usize, to: usize, group: usize, frame: Frame) {
        if let Some(delay) = self.latency(from, to) {
            let boots = (self.nodes[from].boot, self.nodes[to].boot);
            self.at(
                self.now + delay,
                SimEvent::Data {
                    from,
                    to,
                    group,
                    boots,
                    frame,
                },
            );
        }
    }

    /// A frame arrives.
    pub fn data(
        &mut self,
        (from, to): (usize, usize),
        group: usize,
        boots: (u64, u64),
        frame: Frame,
    ) {
        // Frames of an old connection arrive too: sessions of the network do not protect the data, epochs do.
        if self.nodes[to].boot != boots.1 || !self.nodes[to].runs(self.now) {
            return;
        }
        let part = &mut self.nodes[to].parts[group];
        match frame {
            Frame::Copy {
                epoch,
                frame,
                from: place,
                writes,
            } => {
                let stale = (epoch, frame) <= part.replica.last;
                let is_primary = part.writer.epoch != 0;
                if (stale && !is_seeded(ModelFault::OldEpochsWrite))
                    || (is_primary && part.writer.epoch >= epoch)
                {
                    return;
                }
                if place > part.replica.log.len() {
                    // The replica is behind the expected position, so restart from the beginning.
                    return self.send_frame(to, from, group, Frame::Has { epoch, length: 0 });
                }
                part.replica.last = (epoch, frame);
                part.replica.log.truncate(place);
                part.replica.log.extend(writes);
                part.unit.restored = false;
                let length = part.replica.log.len();
                self.send_frame(to, from, group, Frame::Has { epoch, length });
            }
            Frame::Has { epoch, length } => {
                if part.writer.epoch != epoch {
                    return;
                }
                let known = part.writer.has.entry(from).or_insert((0, self.now));
                if length > known.0 || length == 0 {
                    *known = (length, self.now);
                }
                self.acknowledge(to, group);
                self.adjust(to, group);
            }
        }
    }

    /// D1: acknowledges what all of the set have.
    fn acknowledge(&mut self, node: usize, group: usize) {
        let part = &mut self.nodes[node].parts[group];
        let of_volume = part.lease.as_ref().and_then(|lease| lease.ack_set());
        let Some(set) = (if self.profile.replica_unit {
            part.unit.ack_set()
        } else {
            of_volume
        }) else {
            return;
        };
        let length = part.replica.log.len();
        let has = |member| {
            if member == id(node) {
                length
            } else {
                part.writer.has.get(&index(member)).map_or(0, |(n, _)| *n)
            }
        };
        let all = set.iter().map(has).min().unwrap_or(0);
        if all > part.writer.acked {
            part.writer.acked = all;
            self.stats.writes += 1;
            crate::invariants::no_acked_write_lost::on_ack(self, node, group, all);
        }
    }

    /// D3, D4: requests a smaller set when a replica falls behind, and a larger one when it has caught up.
    fn adjust(&mut self, node: usize, group: usize) {
        if self.profile.replica_unit {
            return self.maybe_restart_manager(node, group);
        }
        let (now, wait_limit) = (self.now, span(self.profile.lease) / 2);
        let part = &self.nodes[node].parts[group];
        let Some(chosen) = part.lease.as_ref().and_then(|lease| lease.copies()) else {
            return;
        };
        let length = part.replica.log.len();
        let keeps = |member: &hotspare_core::NodeId| {
            let (has, since) = part
                .writer
                .has
                .get(&index(*member))
                .copied()
                .unwrap_or((0, part.writer.since));
            let whole = has + 1 >= length && has >= part.writer.acked; // D4: everything that is acknowledged, first
            *member == id(node)
                || whole
                || (chosen.insync.contains(*member) && now.saturating_sub(since) < wait_limit)
        };
        let members = (0..self.profile.candidates).map(id).filter(keeps);
        let wanted = NodeSet::from_nodes(members).expect("few candidates");
        if part.writer.wanted.unwrap_or(chosen.insync) != wanted {
            self.nodes[node].parts[group].writer.wanted = Some(wanted);
            self.log(|| format!("node {node}.{group}: wants {wanted:?} in sync"));
            self.lease(node, group, Input::InSync(wanted));
        }
    }

    /// The voters agreed on a set.
    pub fn copies(&mut self, node: usize, group: usize, copies: InSyncSet) {
        self.log(|| format!("node {node}.{group}: {copies:?}"));
        self.stats.sets += 1;
        if self.profile.replica_unit {
            self.check_recorded(node, group, copies.insync);
        }
        self.acknowledge(node, group);
    }
}
