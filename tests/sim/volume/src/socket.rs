//! The ordered, sometimes slow connection between the engines and the lease client of a node.

use crate::event::{InSyncUpdate, SimEvent};
use crate::world::{MS, World, id};
use hotspare_core::lease::ReplicaState;
use hotspare_core::{Checkpoint, Epoch, NodeSet};
use hotspare_volume::{InSyncRequests, Input};

/// The simulated volume. Its sibling only sends in-sync requests.
const OWN: &str = "own";
const SIBLING: &str = "sibling";
const FIT: ReplicaState = ReplicaState {
    is_initial: false,
    promotable: true,
};

pub enum Direction {
    ToClient,
    ToVolume,
}

/// The connection state on one node.
pub struct Socket {
    set_requests: InSyncRequests,
    /// The last update received, which is applied when the engine is running.
    reported: Option<InSyncUpdate>,
    /// The last update sent.
    last_sent: Option<InSyncUpdate>,
    /// The arrival time of the last message in each direction, which preserves their order.
    busy_until: [u64; 2],
    /// How often the sibling has asked for something.
    asked: u64,
}

impl Socket {
    pub fn new(siblings: bool) -> Socket {
        let volumes = [OWN, SIBLING];
        let set_requests =
            InSyncRequests::new(volumes.into_iter().take(if siblings { 2 } else { 1 }));
        Socket {
            set_requests,
            reported: None,
            last_sent: None,
            busy_until: [0; 2],
            asked: 0,
        }
    }

    /// Connects a restarted engine.
    pub fn attach(&mut self) {
        self.set_requests.attach(OWN, FIT);
        (self.reported, self.last_sent) = (None, None);
    }
}

impl World {
    /// Returns the arrival time of a message sent now.
    pub fn socket_delay(&mut self, node: usize, way: Direction) -> u64 {
        let late = self.profile.delayed_control && self.faults_on && self.rng.one_in(6);
        let delay = self.rng.below(if late { 500 * MS } else { MS / 10 }) + 1;
        let busy = &mut self.nodes[node].socket.busy_until[way as usize];
        *busy = (*busy + 1).max(self.now + delay);
        *busy
    }

    /// Handles an in-sync request at the lease client.
    pub fn set_request(
        &mut self,
        node: usize,
        epoch: Epoch,
        (set_request, noted): (u64, Checkpoint),
        set: NodeSet,
    ) {
        self.nodes[node]
            .socket
            .set_requests
            .request(OWN, epoch, set_request, set);
        self.nodes[node]
            .socket
            .set_requests
            .record_checkpoint(OWN, epoch, noted);
        self.decide(node);
    }

    fn decide(&mut self, node: usize) {
        let this = &mut self.nodes[node];
        let Some(client) = &mut this.client else {
            return;
        };
        if let Some(set) = this
            .socket
            .set_requests
            .wanted(client.epoch, client.chosen())
        {
            client.want(set);
        }
        client.note(this.socket.set_requests.checkpoint(client.epoch));
        self.propose(node);
        self.send_in_sync_update(node);
    }

    /// Sends the in-sync state to the engine if it has changed.
    pub fn send_in_sync_update(&mut self, node: usize) {
        let this = &mut self.nodes[node];
        let Some(client) = &this.client else { return };
        let (set_request, acks) = this
            .socket
            .set_requests
            .answer(OWN, client.epoch, client.acks());
        let sets = InSyncUpdate {
            epoch: client.epoch,
            set_request,
            acks,
            chosen: client.chosen(),
        };
        if this.socket.last_sent != Some(sets) {
            this.socket.last_sent = Some(sets);
            let boot = this.boot;
            let at = self.socket_delay(node, Direction::ToVolume);
            self.at(at, SimEvent::InSyncUpdate { node, boot, sets });
        }
    }

    /// Receives the in-sync state at the engine.
    pub fn reported(&mut self, node: usize, sets: InSyncUpdate) {
        self.nodes[node].socket.reported = Some(sets);
        self.apply_in_sync_update(node);
    }

    /// Applies the last update, as the engine does in every iteration.
    pub fn apply_in_sync_update(&mut self, node: usize) {
        if let Some(InSyncUpdate {
            epoch,
            set_request,
            acks,
            chosen,
        }) = self.nodes[node].socket.reported
        {
            self.handle(
                node,
                Input::AckSet {
                    epoch,
                    set_request,
                    acks,
                    chosen,
                },
            );
        }
    }

    /// Makes the sibling volume send a random request or restart.
    pub fn sibling(&mut self, node: usize) {
        let rare = if self.faults_on {
            self.rng.one_in(4)
        } else {
            true
        };
        let Some(epoch) = self.nodes[node]
            .client
            .map(|client| client.epoch)
            .filter(|_| rare)
        else {
            return;
        };
        let faults_on = self.faults_on;
        let others: Vec<usize> = (0..self.profile.nodes)
            .filter(|other| *other != node)
            .collect();
        let wants = others
            .into_iter()
            .filter(|_| !faults_on || !self.rng.one_in(3))
            .collect::<Vec<_>>();
        let set = NodeSet::from_nodes(wants.into_iter().chain([node]).map(id)).expect("few nodes");
        let gone = self.faults_on && self.rng.one_in(10);
        let socket = &mut self.nodes[node].socket;
        socket.asked += 1;
        if gone {
            socket.set_requests.detach(SIBLING);
        } else {
            socket
                .set_requests
                .request(SIBLING, epoch, socket.asked, set);
            socket
                .set_requests
                .record_checkpoint(SIBLING, epoch, Checkpoint::last_of(epoch)); // its replicas are always current
        }
        self.decide(node);
    }
}
