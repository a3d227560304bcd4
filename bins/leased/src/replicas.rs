//! Exchanges replica state and the in-sync set with a group's volume daemons.

use crate::control::{Caller, Client};
use hotspare_config::{Config, Group};
use hotspare_core::lease::{Input, Lease, ReplicaState};
use hotspare_core::{Checkpoint, Epoch, NodeId, NodeSet};
use hotspare_ipc::{ControlReply, ResyncSummary};
use hotspare_volume::InSyncRequests;
use std::collections::BTreeMap;

/// A connected volume daemon and the last update sent to it.
struct VolumeClient {
    client: Client,
    is_stalled: bool,
    last_sent: Option<ControlReply>,
    catching_up: Option<ResyncSummary>,
}

/// The volume daemons of one group.
pub struct VolumeClients {
    requests: InSyncRequests,
    connected: BTreeMap<String, VolumeClient>,
    /// The last in-sync request passed to the lease state machine.
    asked: Option<(Epoch, NodeSet, Checkpoint)>,
    again: bool,
    /// A stalled volume has a successor, and the voters have been asked to show that they could record it.
    wants_failover: bool,
}

impl VolumeClients {
    pub fn new(group: &Group) -> Self {
        let requests = InSyncRequests::new(group.volumes.iter().map(|volume| volume.name.as_str()));
        Self {
            requests,
            connected: BTreeMap::new(),
            asked: None,
            again: false,
            wants_failover: false,
        }
    }

    /// Records the replica state of `volume` and subscribes its daemon to the in-sync set. Returns `None` for an
    /// unknown volume.
    pub fn attach(
        &mut self,
        volume: &str,
        client: &Client,
        data: ReplicaState,
        is_stalled: bool,
    ) -> Option<Input> {
        let known = if self.is_current(client.id, volume) {
            self.requests.update_state(volume, data)
        } else {
            self.requests.attach(volume, data)
        };
        if known {
            self.connected.insert(
                volume.to_owned(),
                VolumeClient {
                    client: client.clone(),
                    is_stalled,
                    last_sent: None,
                    catching_up: None,
                },
            );
        }
        known.then(|| Input::Data(self.requests.data()))
    }

    /// Records a requested in-sync set. Requests from a superseded connection are ignored.
    pub fn request_set(
        &mut self,
        caller: Caller,
        volume: &str,
        epoch: Epoch,
        sequence: u64,
        noted: Checkpoint,
        set: &[String],
    ) {
        let set = NodeSet::from_nodes(set.iter().map(|name| NodeId::from_name(name)));
        if let (Some(set), true) = (set, self.is_current(caller, volume)) {
            self.requests.request(volume, epoch, sequence, set);
            self.requests.record_checkpoint(volume, epoch, noted);
            self.again = true;
        }
    }

    pub fn note_catching_up(&mut self, caller: Caller, volume: &str, copy: Option<ResyncSummary>) {
        if let Some(daemon) = self
            .connected
            .get_mut(volume)
            .filter(|daemon| daemon.client.id == caller)
        {
            daemon.catching_up = copy;
        }
    }

    /// Returns the slowest resync, because a node is in sync only when all its replicas are.
    pub fn catching_up(&self) -> Option<&ResyncSummary> {
        let all = self
            .connected
            .values()
            .filter_map(|daemon| daemon.catching_up.as_ref());
        all.max_by_key(|copy| copy.seconds_left.unwrap_or(u32::MAX))
    }

    fn is_current(&self, caller: Caller, volume: &str) -> bool {
        self.connected
            .get(volume)
            .is_some_and(|daemon| daemon.client.id == caller)
    }

    /// Handles a disconnect: that daemon's replica can no longer be promoted.
    pub fn hung_up(&mut self, caller: Caller) -> Option<Input> {
        let gone = self
            .connected
            .extract_if(.., |_, daemon| daemon.client.id == caller);
        let gone: Vec<String> = gone.map(|(volume, _)| volume).collect();
        gone.iter().for_each(|volume| self.requests.detach(volume));
        (!gone.is_empty()).then(|| Input::Data(self.requests.data()))
    }

    /// Returns the change to propose to the voters, if it is new or was requested again.
    pub fn wanted(&mut self, lease: &Lease) -> Option<[Input; 2]> {
        let chosen = lease.copies()?.insync;
        let epoch = lease.status().lease_term?.epoch;
        let set = self.requests.wanted(epoch, chosen)?;
        let noted = self.requests.checkpoint(epoch);

        let wanted = (epoch, set, noted);
        let due = std::mem::take(&mut self.again) || self.asked != Some(wanted);
        self.asked = Some(wanted);
        due.then_some([Input::Noted(noted), Input::InSync(set)])
    }

    /// Returns whether a volume is about to give up on its disk.
    pub fn is_stalled(&self) -> bool {
        self.connected.values().any(|daemon| daemon.is_stalled)
    }

    /// Tests the voters when a stalled volume gets a successor, because the same stall may block their registers.
    pub fn prepare_failover(&mut self, is_wanted: bool, lease: &mut Lease) {
        if is_wanted && !self.wants_failover {
            lease.record_again();
        }
        self.wants_failover = is_wanted;
    }

    /// Sends the current in-sync set to each daemon that does not have it yet.
    pub fn send_updates(&mut self, config: &Config, lease: &Lease) {
        let (Some(copies), Some(acks)) = (lease.copies(), lease.ack_set()) else {
            return;
        };
        let Some(term) = lease.status().lease_term else {
            return;
        };

        let names = |set: &NodeSet| {
            set.iter()
                .map(|node| config.node_name(node).to_owned())
                .collect()
        };
        for (volume, daemon) in &mut self.connected {
            let (set_request, acks) = self.requests.answer(volume, term.epoch, acks);
            let update = ControlReply::Copies {
                epoch: term.epoch.0,
                set_request,
                generation: copies.generation.to_string(),
                acks: names(&acks),
                chosen: names(&copies.insync),
                noted: Some(copies.noted().to_bits()),
                may_fail_over: Some(
                    self.wants_failover && (lease.is_settled() || lease.yielding().is_some()),
                ),
            };
            if daemon.last_sent.as_ref() != Some(&update) && daemon.client.try_send(update.clone())
            {
                daemon.last_sent = Some(update);
            }
        }
    }

    /// Returns the name of the first connected volume.
    pub fn first(&self) -> &str {
        self.connected.keys().next().map_or("", String::as_str)
    }

    /// Returns whether the daemon of the first replica that cannot be promoted is running.
    pub fn is_blocker_running(&self) -> bool {
        self.promotion_blocker()
            .is_some_and(|it| self.connected.contains_key(it))
    }

    /// Returns the first volume whose local replica cannot be promoted.
    pub fn promotion_blocker(&self) -> Option<&str> {
        self.requests.first_unpromotable()
    }
}
