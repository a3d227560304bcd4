//! The requests for a group's lease that wait for a verdict.

use crate::control::{Caller, Client};
use hotspare_core::lease::{Input, PhaseName, Request};
use hotspare_daemon::clock;
use std::collections::BTreeMap;

pub struct PendingReply {
    pub client: Client,
    /// A positive reply hands the lease term to the client.
    pub is_guard: bool,
}

#[derive(Default)]
pub struct PendingRequests {
    waiting: BTreeMap<u64, PendingReply>,
    /// Requests for a lock that wait for an earlier request, or for the term that this daemon found when it started.
    deferred: Vec<Request>,
    sequence: u64,
}

impl PendingRequests {
    /// Returns the ID of a new request. It is unique across restarts, so that a late reply cannot match another one.
    pub fn add(&mut self, client: &Client, is_guard: bool) -> u64 {
        self.sequence += 1;
        let id = clock::now().boot ^ (self.sequence << 56);
        self.waiting.insert(
            id,
            PendingReply {
                client: client.clone(),
                is_guard,
            },
        );
        id
    }

    /// Adds a guard's request, which the state machine receives only from [`Self::resume`].
    pub fn defer(&mut self, client: &Client, ask: bool) {
        let id = self.add(client, true);
        self.deferred.push(Request { id, to: None, ask });
    }

    /// Returns the inputs for the next deferred request, once the previous request and term have ended.
    pub fn resume(&mut self, phase: PhaseName) -> Vec<Input> {
        self.deferred
            .retain(|request| self.waiting.contains_key(&request.id));
        if self.deferred.is_empty()
            || phase != PhaseName::Watching
            || self.count() > self.deferred.len()
        {
            return Vec::new();
        }
        vec![
            Input::GateWaiting(true),
            Input::Request(self.deferred.remove(0)),
        ]
    }

    pub fn take(&mut self, id: u64) -> Option<PendingReply> {
        self.waiting.remove(&id)
    }

    pub fn count(&self) -> usize {
        self.waiting.len()
    }

    pub fn has_guard(&self) -> bool {
        self.waiting.values().any(|reply| reply.is_guard)
    }

    /// Removes the requests of a disconnected client, and passes their IDs to `withdraw`.
    pub fn hung_up(&mut self, caller: Caller, mut withdraw: impl FnMut(u64)) -> Vec<Input> {
        let mut inputs = Vec::new();
        for (id, reply) in self
            .waiting
            .extract_if(.., |_, reply| reply.client.id == caller)
        {
            withdraw(id);
            if reply.is_guard && self.deferred.iter().all(|request| request.id != id) {
                inputs.push(Input::GateWaiting(false));
            }
        }
        inputs
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::tests::client;

    #[test]
    fn deferred_requests_resume_one_at_a_time() {
        let mut requests = PendingRequests::default();
        for caller in [1, 2] {
            requests.defer(&client(caller).0, false);
        }
        assert!(requests.resume(PhaseName::Held).is_empty());

        for caller in [1, 2] {
            let [Input::GateWaiting(true), Input::Request(request)] =
                requests.resume(PhaseName::Watching)[..]
            else {
                panic!("no request of {caller}")
            };
            assert!(requests.resume(PhaseName::Watching).is_empty());
            assert_eq!(requests.take(request.id).unwrap().client.id, caller);
        }
        assert!(!requests.has_guard());
    }

    #[test]
    fn a_deferred_client_leaves_without_ending_the_wait_of_another() {
        let mut requests = PendingRequests::default();
        let first = requests.add(&client(1).0, true);
        requests.defer(&client(2).0, false);

        assert!(requests.hung_up(2, |id| assert_ne!(id, first)).is_empty());
        let inputs = requests.hung_up(1, |id| assert_eq!(id, first));
        assert!(matches!(inputs[..], [Input::GateWaiting(false)]));
        assert!(requests.resume(PhaseName::Watching).is_empty());
    }
}
