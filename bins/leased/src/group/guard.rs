//! Tracks the process that guards a lease term, which is the gate or `hotspare-lease hold`, and its stop proof.

use super::GroupDriver;
use super::gate_files::{
    decode_incarnation, encode_incarnation, ended, file, forget_job, read_proof, save_job,
    save_lock_proof,
};
use crate::control::Caller;
use hotspare_core::Timestamp;
use hotspare_core::lease::{GateOutcome, GuardAbsence, Input, PhaseName};
use hotspare_daemon::cgroup;
use hotspare_local::{ControlReply, IncarnationJson, StopProof};
use tokio::sync::mpsc::Sender;

impl GroupDriver {
    /// Makes a client the guard of the held lease term.
    pub(super) fn set_guard(&mut self, caller: Caller, answer: Sender<ControlReply>) {
        self.gate = Some((caller, answer));
        self.gate_gone = None;
        self.gate_awaits_grant = true;
        self.grant_to_guard();
    }

    /// Lets the guard proceed, once the lease covers all of its resources (G3).
    pub(super) fn grant_to_guard(&mut self) {
        if let (true, Some((_, guard)), Some(term)) =
            (self.gate_awaits_grant, &self.gate, &self.lease_term)
            && term.held
            && self.coverage.is_granted(term)
        {
            self.gate_awaits_grant = false;
            if self.config.is_lock() {
                save_job(&self.config, term.value.incarnation);
            }
            let incarnation_id = encode_incarnation(term.value.incarnation);
            let _ = guard.try_send(ControlReply::Held {
                epoch: term.value.epoch.0,
                incarnation_id,
            });
        }
    }

    /// Accepts the holder of a lock back after this daemon has restarted, and returns whether its term continues.
    pub fn reattach(
        &mut self,
        caller: Caller,
        answer: Sender<ControlReply>,
        term: &IncarnationJson,
    ) -> bool {
        let continues = self.config.is_lock()
            && self.gate.is_none()
            && self.lease.is_claimed()
            && self.is_current(term);
        if continues {
            self.set_guard(caller, answer);
        }
        continues
    }

    /// Returns the inputs for the next deferred request, once the previous request and term have ended.
    pub(super) fn deferred_requests(&mut self) -> Vec<Input> {
        self.deferred
            .retain(|request| self.waiting.contains_key(&request.id));
        let has_request = || self.waiting.keys().any(|id| !self.is_deferred(*id));
        if self.deferred.is_empty() || self.lease.phase() != PhaseName::Watching || has_request() {
            return Vec::new();
        }
        vec![
            Input::GateWaiting(true),
            Input::Request(self.deferred.remove(0)),
        ]
    }

    pub(super) fn is_deferred(&self, id: u64) -> bool {
        self.deferred.iter().any(|request| request.id == id)
    }

    fn is_current(&self, term: &IncarnationJson) -> bool {
        self.lease_term
            .is_some_and(|current| Some(current.value.incarnation) == decode_incarnation(term))
    }

    /// Handles a stop proof. One that arrives late does not affect the guard of a later term.
    pub fn emptied(&mut self, proof: &StopProof) -> Option<Input> {
        if self.is_current(&proof.incarnation_id) {
            self.gate = None;
            self.gate_gone = None;
            forget_job(&self.config);
            if self.config.is_lock() {
                save_lock_proof(&self.config, proof);
            }
        }
        Some(Input::StopProof {
            incarnation: decode_incarnation(&proof.incarnation_id)?,
            how: ended(proof.how),
        })
    }

    /// Returns the input that is due because the guard has disappeared without delivering a stop proof.
    pub fn overdue(&self, now: Timestamp) -> Option<Input> {
        self.orphaned_stop_proof().or_else(|| {
            self.lease
                .without_guard(now, &self.lease_term?, self.gate_gone()?)
        })
    }

    /// Detects that no gate is connected and no claim file remains. The gate either never opened or delivered its proof
    /// while this daemon was down, so nothing runs.
    fn orphaned_stop_proof(&self) -> Option<Input> {
        let lease_term = self
            .lease_term
            .filter(|term| self.gate.is_none() && !self.lease.is_lock_term(term))?;
        let waits =
            (lease_term.held && self.lease.is_claimed()) || self.lease.phase() == PhaseName::Lost;
        let gone = waits && !file(&self.config.name, "claim").exists();
        let incarnation = lease_term.value.incarnation;
        let how = read_proof(&self.config)
            .filter(|(incarnation_id, _)| *incarnation_id == incarnation)
            .map_or(GateOutcome::Died, |(_, how)| how);
        gone.then_some(Input::StopProof { incarnation, how })
    }

    /// Detects a dead gate by its cgroup, because a restarted daemon has no connection to it.
    pub fn notice_gate(&mut self, now: Timestamp) {
        let unknown = self.gate.is_none() && self.gate_gone().is_none() && !self.config.is_lock();
        if unknown
            && self.lease.is_claimed()
            && !cgroup::is_gate_running(&self.config.unit_name("cluster-lease", "service"))
        {
            self.gate_gone = self
                .lease_term
                .map(|lease_term| (lease_term.value.incarnation, GuardAbsence::Exited(now)));
        }
    }

    /// Returns when the gate of the current lease term disconnected.
    pub(super) fn gate_gone(&self) -> Option<GuardAbsence> {
        let incarnation_id = self.lease_term?.value.incarnation;
        self.gate_gone
            .filter(|(gone, _)| *gone == incarnation_id)
            .map(|(_, since)| since)
    }
}
