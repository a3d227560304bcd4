//! Admits a guard to the lease, and handles its stop proof or its disappearance.

use super::GroupDriver;
use super::gate_files::{
    decode_incarnation, encode_incarnation, ended, file, forget_job, read_proof, save_job,
    save_lock_proof,
};
use super::guard::Guard;
use crate::control::{Client, invalid};
use hotspare_core::Timestamp;
use hotspare_core::lease::{GateOutcome, GuardAbsence, Input, PhaseName, Request};
use hotspare_daemon::cgroup;
use hotspare_ipc::{ControlReply, IncarnationJson, StopProof};

impl GroupDriver {
    /// Attaches a gate or `hotspare-lease hold`. Returns the resulting inputs, or the reason for a refusal.
    pub fn attach(
        &mut self,
        client: &Client,
        ask: bool,
        hold: bool,
    ) -> Result<Vec<Input>, &'static str> {
        if hold != self.config.is_lock() {
            return Err(if hold {
                "this group has units and is not a lock; to move it, see `hotspare switchover --help`"
            } else {
                "this group is a lock without units; to acquire it, see `hotspare-lease hold --help`"
            });
        }

        let has_old_term = self.lease.is_claimed() || self.lease.phase() == PhaseName::Lost;
        let is_reconnecting =
            has_old_term && matches!(self.gate_gone(), Some(GuardAbsence::Reconnecting(_)));
        let has_waiter = !self.guard.is_attached() && self.requests.has_guard();
        if hold && (is_reconnecting || has_waiter) {
            self.requests.defer(client, ask);
            return Ok(Vec::new());
        }
        if self.guard.is_attached() || self.lease.is_claimed() {
            return Err("the lease of this group is already in use on this node");
        }

        if !hold {
            self.coverage.add_gate(&self.config.name);
        }
        if let Some(term) = self.lease_term
            && term.held
            && self.lease.phase() == PhaseName::Held
        {
            self.set_guard(client);
            self.triggers.cancel_start();
            return Ok(vec![Input::Claimed(term.value.incarnation)]);
        }

        self.triggers.cancel_start();
        self.readiness.admit()?;
        let id = self.requests.add(client, true);
        Ok(vec![
            Input::GateWaiting(true),
            Input::Request(Request { id, to: None, ask }),
        ])
    }

    /// Makes a client the guard of the held lease term.
    pub(super) fn set_guard(&mut self, client: &Client) {
        self.guard.attach(client);
        self.grant_to_guard();
    }

    /// Lets the guard proceed, once the lease covers all of its resources (G3).
    pub(super) fn grant_to_guard(&mut self) {
        if let Some(term) = &self.lease_term
            && term.held
            && !self.lacks_place
            && self.coverage.is_granted(term)
            && let Some(guard) = self.guard.grant()
        {
            if self.config.is_lock() {
                save_job(&self.config, term.value.incarnation);
            }
            let incarnation_id = encode_incarnation(term.value.incarnation);
            guard.send(ControlReply::Held {
                epoch: term.value.epoch.0,
                incarnation_id,
            });
        }
    }

    /// Accepts a guard back after this daemon has restarted, if its term continues.
    pub fn reattach(&mut self, client: &Client, term: &IncarnationJson) {
        // The gate of a group that has become a lock must not pass for a job.
        let has_gate = file(&self.config.name, "claim").exists();
        if has_gate != self.config.is_lock()
            && !self.guard.is_attached()
            && self.lease.is_claimed()
            && self.is_current(term)
        {
            self.lacks_place = false;
            self.set_guard(client);
        } else {
            client.send(invalid("that lease term has ended"));
        }
    }

    fn is_current(&self, term: &IncarnationJson) -> bool {
        self.lease_term
            .is_some_and(|current| Some(current.value.incarnation) == decode_incarnation(term))
    }

    /// Handles a stop proof. One that arrives late does not affect the guard of a later term.
    pub fn emptied(&mut self, proof: &StopProof) -> Option<Input> {
        if self.is_current(&proof.incarnation_id) {
            self.guard = Guard::default();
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
        let term = self
            .lease_term
            .filter(|term| !self.guard.is_attached() && !self.lease.is_lock_term(term))?;
        let waits = (term.held && self.lease.is_claimed()) || self.lease.phase() == PhaseName::Lost;
        let gone = waits && !file(&self.config.name, "claim").exists();
        let incarnation = term.value.incarnation;
        let how = read_proof(&self.config)
            .filter(|(incarnation_id, _)| *incarnation_id == incarnation)
            .map_or(GateOutcome::Died, |(_, how)| how);
        gone.then_some(Input::StopProof { incarnation, how })
    }

    /// Detects a dead gate by its cgroup, because a restarted daemon may have no connection to it.
    pub fn notice_gate(&mut self, now: Timestamp) {
        let unknown =
            !self.guard.is_attached() && self.gate_gone().is_none() && !self.config.is_lock();
        if unknown
            && self.lease.is_claimed()
            && !cgroup::is_gate_running(&self.config.unit_name("cluster-lease", "service"))
        {
            self.guard.exited(self.lease_term, now);
        }
    }

    /// Returns when the gate of the current lease term disconnected.
    pub(super) fn gate_gone(&self) -> Option<GuardAbsence> {
        self.guard.absence(self.lease_term?.value.incarnation)
    }
}
