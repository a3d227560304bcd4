//! The verdict as findings of `hotspare doctor`.

use crate::assessment::advice;
use crate::verdict::{self, DiagnosisKind, Verdict};
use hotspare_checks::Report;

/// Adds each group's verdict. Outages and faults that hide behind running nodes are bad; a missing node is a warning.
pub fn report_verdict(verdict: &Verdict, me: &str, report: &mut Report) {
    use DiagnosisKind::{
        AddressConflict, FenceDevice, NoMajority, QuorumAtRisk, Starting, TooFewVoters,
    };
    for fault in verdict.ungrouped_faults() {
        report.warn("status", &fault.text);
    }

    for group in &verdict.groups {
        let mut actions = group.actions().to_vec();
        actions.retain(|action| action.kind != advice::run_doctor(me).kind);
        let text = group
            .text_with(&actions)
            .lines()
            .collect::<Vec<_>>()
            .join("; ");

        let has = |cause| group.faults().any(|fault| fault.cause == cause);
        let is_hidden = has(AddressConflict)
            || [FenceDevice, NoMajority, TooFewVoters].into_iter().any(has) && !has(QuorumAtRisk);
        match group.faults().next() {
            None => report.passed("status", text),
            Some(_) if is_hidden => report.bad("status", text),
            Some(worst) if worst.grade == verdict::Protection::Down && worst.cause != Starting => {
                report.bad("status", text)
            }
            Some(_) => report.warn("status", text),
        }
    }
}
