//! Decides what becomes of a lease term when its lease client restarts or its guard disappears (H5, H13).
//!
//! The guard of a term is the gate or, for a lock, `hotspare-lease hold`.

use super::handover::PendingStop;
use super::{Command, GateOutcome, Input, Lease, LeaseTerm, PhaseName, StopReason};
use crate::id::Incarnation;
use crate::time::Timestamp;

/// Number of lease periods to wait for the stop proof of a gate that has exited.
const PROOF_TIMEOUT_LEASES: u32 = 2;

/// What a restarted lease client finds in `/run` about the guard of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GuardEvidence {
    /// A gate has a claim file. It creates that file before it requests the lease. A lock never has one.
    pub claimed: bool,
    /// The latest stop proof.
    pub proof: Option<(Incarnation, GateOutcome)>,
}

/// Why the lease client has no connection to a guard, and since when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GuardAbsence {
    /// The guard has exited.
    Exited(Timestamp),
    /// The lease client has restarted, and the holder of a lock has not connected again.
    Reconnecting(Timestamp),
}

impl Lease {
    /// Names the term that a previous instance of the daemon granted to a job, and that has no stop proof.
    #[must_use]
    pub fn with_job(mut self, job: Option<Incarnation>) -> Lease {
        self.job = job;
        self
    }

    /// Returns whether a job runs under `term`, and no gate. The group may have been given units since.
    #[must_use]
    pub fn is_lock_term(&self, term: &LeaseTerm) -> bool {
        !self.config.automatic || self.job == Some(term.value.incarnation)
    }

    /// Continues from the lease page that a previous instance of the daemon has left.
    ///
    /// A lock that has been given units loses its term, which kills the job (H13).
    #[must_use]
    pub fn resume(mut self, page: Option<LeaseTerm>, evidence: GuardEvidence) -> Lease {
        let Some(mut term) = page.filter(|term| term.value.incarnation.boot == self.boot) else {
            return self;
        };
        let outcome = evidence
            .proof
            .filter(|(proven, _)| *proven == term.value.incarnation)
            .map(|(_, how)| how);
        let may_run =
            evidence.claimed || (self.is_lock_term(&term) && !has_expired(&term, self.now));
        if self.is_lock_term(&term) && self.config.automatic {
            term.held = false;
            self.out.push(Command::Publish(term));
        }
        let mut lease = self.readopt(term, outcome.is_some() || !may_run);
        if lease.phase() != PhaseName::Held
            && outcome.map_or(evidence.claimed, |how| how != GateOutcome::Stopped)
        {
            lease.note_interrupted(term.value.epoch);
        }
        lease
    }

    /// Ends a resumed term whose resources the new configuration has regrouped (G3). The node does not back off, and
    /// takes the group again during a pause.
    pub fn end_regrouped_term(&mut self) {
        if let (PhaseName::Held, Some(epoch)) = (self.phase(), self.epoch_of_phase()) {
            self.note_interrupted(epoch);
            self.begin_ending(PendingStop {
                why: StopReason::Stopped,
                successor: None,
                asked_by: None,
            });
        }
    }

    /// Returns the input that is due because the guard of the published `term` is absent and has left no stop proof.
    ///
    /// Renewal stops first. The processes under a lock cannot be inspected, so they count as stopped once the lease
    /// has expired.
    #[must_use]
    pub fn without_guard(
        &self,
        now: Timestamp,
        term: &LeaseTerm,
        absence: GuardAbsence,
    ) -> Option<Input> {
        let is_lock = self.is_lock_term(term);
        let deadline = match absence {
            GuardAbsence::Exited(since) if is_lock => since,
            GuardAbsence::Exited(since) => since.plus(term.lease * PROOF_TIMEOUT_LEASES),
            GuardAbsence::Reconnecting(since) => since.plus(term.lease),
        };
        match self.phase() {
            PhaseName::Held | PhaseName::Yielding if now.any_past(deadline) => {
                Some(Input::Abandoned)
            }
            PhaseName::Lost if is_lock && has_expired(term, now) => Some(Input::StopProof {
                incarnation: term.value.incarnation,
                how: GateOutcome::Died,
            }),
            _ => None,
        }
    }
}

fn has_expired(term: &LeaseTerm, now: Timestamp) -> bool {
    now.both_past(term.sent.plus(term.lease))
}
