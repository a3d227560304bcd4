//! Models how `bins/leased` tracks the gate of a lease term.

use crate::node::GroupState;
use crate::seeded::{ModelFault, is_seeded};
use crate::systemd::State;
use crate::units::Units;
use hotspare_core::Timestamp;
use hotspare_core::lease::{GateOutcome, Input, Lease, LeaseTerm, PhaseName};

/// Detects a running gate after a restart of the lease client.
pub fn notice_gate(part: &mut GroupState, units: &Units, now: Timestamp) {
    let alive = part.gate.is_some() || part.manager.state(units.gate) == State::Activating;
    let holds = part.lease.as_ref().is_some_and(|lease| lease.is_claimed());
    let unnoticed = !part.shell.attached && !alive && part.gate_gone().is_none();
    if holds && unnoticed && !is_seeded(ModelFault::DeadGateUnnoticed) {
        part.shell.gone = part.page.map(|page| (page.value.incarnation, now));
    }
}

/// Stops renewing for a gate that disconnected without a stop proof.
pub fn overdue(part: &GroupState, now: Timestamp) -> Option<Input> {
    let waits = |page: &LeaseTerm| {
        let status = part.lease.as_ref().map(Lease::status);
        status
            .is_some_and(|status| (page.held && status.claimed) || status.phase == PhaseName::Lost)
    };
    let unclaimed = !part.shell.attached && part.claim.is_none();
    if let Some(page) = part.page.filter(|page| unclaimed && waits(page)) {
        let incarnation = page.value.incarnation;
        let how = part
            .proof
            .filter(|(incarnation_id, _)| *incarnation_id == incarnation)
            .map_or(GateOutcome::Died, |(_, how)| how);
        return (!is_seeded(ModelFault::ClaimNotMissed))
            .then_some(Input::StopProof { incarnation, how });
    }
    let (since, lease_term) = (part.gate_gone()?, part.page?);
    let holds = matches!(part.phase(), Some(PhaseName::Held | PhaseName::Yielding));
    (holds && now.longest_since(since) >= lease_term.lease * 2).then_some(Input::Abandoned)
}
