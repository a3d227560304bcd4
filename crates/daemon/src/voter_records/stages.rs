//! Decides which stage of a change of the voters a node takes. It does no I/O.
//!
//! A stage ends only when every voter of the new list has finished it. That keeps the groups running, and lets only one
//! change of each generation get past `prepare`.

use hotspare_config::VoterLines;
use hotspare_core::NodeId;
use hotspare_core::voter_change::{ChangeStage, VoterChange};
use hotspare_ipc::status::voter_changes::{ChangeRecord, ChangeReport};
use std::collections::{BTreeMap, BTreeSet};

type Reports = BTreeMap<String, ChangeReport>;

/// Orders the records of one cluster. A cancelled change loses the `previous-voters` of the one before.
fn rank(lines: &VoterLines) -> (u32, ChangeStage, bool) {
    (lines.generation, lines.stage, !lines.previous.is_empty())
}

fn is_same(one: &[String], other: &[String]) -> bool {
    BTreeSet::from_iter(one) == BTreeSet::from_iter(other)
}

/// Returns the generation and the voters from which the next change starts, unless the last one must finish first.
fn origin(lines: &VoterLines) -> Option<(u32, &Vec<String>)> {
    match lines.stage {
        ChangeStage::Prepare => Some((lines.generation - 1, &lines.previous)),
        ChangeStage::Joint => None,
        ChangeStage::Done => Some((lines.generation, &lines.voters)),
    }
}

/// Returns whether the file `declared` names the stages itself.
#[must_use]
pub fn is_manual(declared: &VoterLines, active: &VoterLines) -> bool {
    declared.stage != ChangeStage::Done || rank(declared) > rank(active)
}

/// Returns the lines that lead from `active` to the voters of `declared`, or `None` if it must be taken as written.
#[must_use]
pub fn derive(declared: &VoterLines, active: &VoterLines) -> Option<VoterLines> {
    if is_manual(declared, active) {
        return None;
    }
    if is_same(&declared.voters, &active.voters) {
        return (rank(declared) < rank(active)).then(|| active.clone());
    }

    let (generation, previous) = origin(active)?;
    if is_same(&declared.voters, previous) {
        return (declared.generation != generation).then(|| VoterLines {
            generation,
            voters: previous.clone(),
            previous: Vec::new(),
            stage: ChangeStage::Done,
        });
    }
    let ids = |names: &[String]| Vec::from_iter(names.iter().map(|it| NodeId::from_name(it)));
    let (generation, stage) = (generation.checked_add(1)?, ChangeStage::Prepare);
    VoterChange::new(&ids(previous), &ids(&declared.voters), generation, stage)?;
    Some(VoterLines {
        generation,
        voters: declared.voters.clone(),
        previous: previous.clone(),
        stage,
    })
}

/// Lists the nodes of the new list that have not finished the stage of `record`. Each also reports for its quorum disk.
pub fn awaited(record: &ChangeRecord, reports: &Reports) -> Vec<String> {
    let lines = &record.lines;
    let is_ready = |it: &ChangeReport| {
        let other = &it.record.lines;
        it.is_ready
            && rank(other) == rank(lines)
            && is_same(&other.voters, &lines.voters)
            && is_same(&other.previous, &lines.previous)
    };
    let waits = |name: &&String| {
        !record.disks.contains_key(*name) && !reports.get(*name).is_some_and(is_ready)
    };
    lines.voters.iter().filter(waits).cloned().collect()
}

/// Returns the record that `me` takes after `own`.
///
/// Any voter can lead it to the list that it wants. Only a candidate can lead it to another one, and only into the
/// joint stage, which the others cannot leave again.
pub fn next(
    me: &str,
    own: &ChangeRecord,
    reports: &Reports,
    is_candidate: impl Fn(&str) -> bool,
) -> Option<ChangeRecord> {
    let lines = &own.lines;
    let leads = |(node, report): &(&String, &ChangeReport)| {
        let other = &report.record.lines;
        let is_successor = origin(lines).is_some_and(|(generation, voters)| {
            other.generation.checked_sub(1) == Some(generation) && is_same(&other.previous, voters)
        });
        let is_binding = other.stage == ChangeStage::Joint && is_successor && is_candidate(node);
        rank(other) > rank(lines) && (is_same(&other.voters, &lines.voters) || is_binding)
    };
    let records = reports.iter().filter(leads).map(|(_, it)| &it.record);
    if let Some(record) = records.max_by_key(|it| rank(&it.lines)) {
        return Some(record.clone());
    }

    let mut record = own.clone();
    record.lines.stage = lines.stage.next()?;
    // Standalone and shared witnesses take no stage by themselves, and the new list may have no other voter.
    let may_lead = lines.voters.iter().any(|it| it == me) || is_candidate(me);
    (may_lead && awaited(own, reports).is_empty()).then_some(record)
}

#[cfg(test)]
mod tests;
