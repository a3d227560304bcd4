//! Delivers packets in random order, over paths that can fail for each kind of message.

use super::Scenario;
use super::resources::ResourceBits;
use super::world::{Event, LEASE, World};
use crate::cluster::{id, index};
use hotspare_core::NodeId;
use hotspare_core::lease::Input;
use hotspare_core::machines::{Boot, Machines, Source, Standing};
use hotspare_core::message::{FromVoter, PeerMessage, ToVoter, VoterMessage};
use std::collections::BTreeMap;
use std::time::Duration;

/// The number of message kinds that [`Packet::path`] distinguishes.
pub const KINDS: usize = 7;
/// The kind of renewals. The other requests follow it.
pub const RENEWALS: usize = 0;
/// The kind of messages between voters.
pub const BETWEEN_VOTERS: usize = 6;

/// The voter list and the resources that a request names.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    pub list: u64,
    pub resources: ResourceBits,
}

/// A message. Those for an arbiter name a voter list.
#[derive(Clone, Debug)]
pub enum Body {
    Request(ToVoter, Scope),
    Reply(FromVoter),
    Peer(PeerMessage),
    PeerVoter(VoterMessage, u64),
}

#[derive(Clone, Debug)]
pub struct Packet {
    pub from: usize,
    pub to: usize,
    pub body: Body,
    boot: Boot,
    /// The process that can decrypt it.
    process: u64,
}

/// One kind of message in one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Path {
    pub from: usize,
    pub to: usize,
    pub kind: usize,
}

impl Packet {
    pub fn path(&self) -> Path {
        let kind = match self.body {
            Body::Request(ToVoter::Renew { .. }, _) => RENEWALS,
            Body::Request(ToVoter::Prepare { .. }, _) => 1,
            Body::Request(ToVoter::Accept { .. }, _) => 2,
            Body::Request(..) => 3,
            Body::Reply(_) => 4,
            Body::Peer(_) => 5,
            Body::PeerVoter(..) => BETWEEN_VOTERS,
        };
        Path {
            from: self.from,
            to: self.to,
            kind,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Outage {
    Drops,
    Delays,
}

#[derive(Default)]
pub struct Network {
    pub in_flight: Vec<Packet>,
    pub outages: BTreeMap<Path, Outage>,
    delayed: Vec<Packet>,
    /// For each process and node, the machines that use the node's key.
    senders: BTreeMap<(u64, usize), Machines>,
    /// For each machine and node, the machine that was admitted last.
    routes: BTreeMap<(usize, usize), usize>,
}

impl Network {
    pub fn heal(&mut self, path: Path) {
        self.outages.remove(&path);
        self.in_flight
            .extend(self.delayed.extract_if(.., |packet| packet.path() == path));
    }
}

impl World {
    fn recipient(&self, from: usize, machine: usize, body: &Body) -> Option<u64> {
        if self.is_disk(machine) {
            return self.machines[self.machines[from].node]
                .live
                .disk_process
                .as_ref()
                .map(|it| it.process);
        }
        let live = &self.machines[machine].live;
        match body {
            Body::Request(..) | Body::PeerVoter(..) => {
                live.arbiter.as_ref().map(|arbiter| arbiter.process)
            }
            Body::Reply(_) | Body::Peer(_) => live.client.as_ref().map(|client| client.process),
        }
    }

    pub fn send(&mut self, from: usize, to: NodeId, body: Body) {
        let sender = &self.machines[from];
        let node = index(to);
        let learned = self
            .network
            .routes
            .get(&(from, node))
            .copied()
            .filter(|it| self.machines[*it].is_on());
        let to = if node == sender.node {
            from
        } else {
            learned.unwrap_or(sender.group * self.nodes + node)
        };
        let is_same_era = sender.config.forced.count == self.machines[to].config.forced.count;
        let Some(process) = self.recipient(from, to, &body).filter(|_| is_same_era) else {
            return;
        };
        let boot = Boot {
            id: sender.live.boot,
            started: Duration::from_nanos(sender.live.booted_at),
        };
        self.network.in_flight.push(Packet {
            from,
            to,
            body,
            boot,
            process,
        });
    }

    /// Handles one packet, and returns false if there is none.
    pub fn deliver_next(&mut self) -> bool {
        if self.network.in_flight.is_empty() {
            return false;
        }
        let next = self.pick(self.network.in_flight.len());
        let packet = self.network.in_flight.swap_remove(next);
        self.now += 20_000;
        if self.consider_fault(&packet) {
            match self.network.outages.get(&packet.path()) {
                None => self.deliver(packet),
                Some(Outage::Delays) => self.network.delayed.push(packet),
                Some(Outage::Drops) => {}
            }
        }
        true
    }

    fn deliver(&mut self, packet: Packet) {
        if self.recipient(packet.from, packet.to, &packet.body) != Some(packet.process) {
            return;
        }
        let frozen_until = self.machines[packet.to].live.frozen_until;
        if self.now < frozen_until {
            return self.schedule(frozen_until - self.now, Event::Resend(Box::new(packet)));
        }
        let standing = if self.scenario == Scenario::ClonedMachine {
            self.admit(&packet)
        } else {
            Standing::Sole
        };
        self.log(|| {
            format!(
                "  {} > {} {standing:?} {:?}",
                packet.from, packet.to, packet.body
            )
        });
        let from = id(self.machines[packet.from].node);
        let sender = self.machines[packet.from].node;
        // An arbiter relays the replies of the other node's voter to its instance of a quorum disk's voter.
        if matches!(
            packet.body,
            Body::PeerVoter(VoterMessage::Recalled { .. }, _)
        ) && self.scenario.has_disk()
            && !self.is_disk(packet.from)
            && !self.is_disk(packet.to)
        {
            self.submit_to_disk(packet.to, sender, &packet.body);
        }
        if self.scenario == Scenario::ManualPair
            && matches!(packet.body, Body::Request(..) | Body::PeerVoter(..))
        {
            self.note_sender(packet.to, from, packet.boot.id);
        }
        match packet.body {
            _ if standing == Standing::Refused => {}
            _ if self.is_disk(packet.to) => self.submit_to_disk(packet.from, sender, &packet.body),
            Body::Reply(message) => self.input(packet.to, Input::Voter { from, message }),
            Body::Peer(message) => self.input(packet.to, Input::Peer { from, message }),
            Body::Request(message, scope) => {
                self.on_request(packet.to, from, standing, message, scope)
            }
            Body::PeerVoter(message, list) => self.on_peer_voter(packet.to, from, &message, list),
        }
    }

    fn admit(&mut self, packet: &Packet) -> Standing {
        let node = self.machines[packet.from].node;
        let address = [192, 0, 2, u8::try_from(packet.from).expect("small")].into();
        let source = Source {
            address,
            is_link: packet.from == node || packet.from == packet.to,
        };
        let machines = self
            .network
            .senders
            .entry((packet.process, node))
            .or_default();
        let standing = machines.admit(
            Duration::from_nanos(self.now),
            packet.boot,
            source,
            Duration::from_nanos(LEASE),
        );
        if standing != Standing::Refused {
            self.network.routes.insert((packet.to, node), packet.from);
        }
        standing
    }
}
