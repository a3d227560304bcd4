//! Tests that `status` and `what-if` give the same answer for all groups together.

use super::*;

/// Returns a cluster in which alpha runs `default` and `extra`, and beta has this much room.
pub fn two_groups(room: usize, extra: &str) -> Snapshot {
    let text = THREE_NODES.replace("node \"beta\"", &format!("node \"beta\" room={room}"));
    cluster(&format!(
        "{text}group \"extra\" {{ candidates \"alpha\" \"beta\"; unit \"a.service\"; {extra} }}\n"
    ))
}

fn groups(s: &mut Snapshot) -> &mut Vec<VoterGroup> {
    &mut s.arbiter.as_mut().unwrap()[0].groups
}

fn words(s: &Snapshot) -> Vec<&'static str> {
    assess(s).groups.iter().map(|group| group.word()).collect()
}

fn what_if(s: &Snapshot, group: usize, event: &WhatIf) -> String {
    predict(&s.config, &s.groups(), &s.groups()[group], event)
}

fn lost(nodes: &[&str]) -> WhatIf {
    WhatIf::Lost {
        nodes: nodes.iter().map(|name| (*name).to_owned()).collect(),
    }
}

#[test]
fn only_the_groups_that_fit_on_the_standby_are_ok() {
    for (room, extra, expected) in [
        (2, "", ["OK", "OK"]),
        (1, "", ["OK", "DEGRADED"]),
        (1, "priority 5;", ["DEGRADED", "OK"]),
        (1, "follows \"default\";", ["OK", "DEGRADED"]),
    ] {
        let snapshot = two_groups(room, extra);
        assert_eq!(words(&snapshot), expected, "room={room} {extra}");
        for (group, word) in expected.into_iter().enumerate() {
            let text = what_if(&snapshot, group, &lost(&["alpha"]));
            assert_eq!(
                text.contains("beta would take over"),
                word == "OK",
                "{text}"
            );
        }
    }
}

/// Like [`two_groups`], but the witness is a second standby of both groups.
fn two_standbys() -> Snapshot {
    let mut snapshot = two_groups(1, "");
    snapshot.config.nodes[2].room = Some(1);
    snapshot
        .config
        .groups
        .iter_mut()
        .for_each(|group| group.candidates.push("witness".into()));
    for group in groups(&mut snapshot) {
        group.reports.push(ReportedCandidate {
            node: "witness".into(),
            ..group.reports[1].clone()
        });
    }
    snapshot
}

#[test]
fn room_on_a_standby_without_a_majority_does_not_count() {
    let mut snapshot = two_standbys();
    assert_eq!(words(&snapshot), ["OK", "OK"]);
    for group in groups(&mut snapshot) {
        group.reports[1]
            .evidence
            .as_mut()
            .unwrap()
            .votes
            .remove("witness");
    }
    // The witness would leave the first group to beta, and fill its only place with the second.
    assert_eq!(words(&snapshot), ["DEGRADED", "DEGRADED"]);
}

#[test]
fn a_standby_that_cannot_renew_obstructs_those_behind_it() {
    for (distant, expected) in [(1, "DEGRADED"), (2, "OK")] {
        let mut snapshot = two_standbys();
        snapshot
            .config
            .nodes
            .iter_mut()
            .for_each(|node| node.room = None);
        let votes = &mut report(&mut snapshot, distant)
            .evidence
            .as_mut()
            .unwrap()
            .votes;
        votes
            .values_mut()
            .for_each(|vote| *vote = VoteEvidence::Distant { ms: 200 });
        assert_eq!(words(&snapshot)[0], expected);
    }
}

#[test]
fn a_group_that_is_sure_to_go_elsewhere_needs_no_room() {
    let mut snapshot = two_standbys();
    snapshot
        .config
        .groups
        .last_mut()
        .unwrap()
        .candidates
        .remove(1);
    assert_eq!(words(&snapshot), ["OK", "OK"]);
}

#[test]
fn a_group_with_a_shorter_lease_takes_the_room_first() {
    assert_eq!(
        words(&two_groups(1, "outage-budget \"1s\";")),
        ["DEGRADED", "DEGRADED"]
    );
}

#[test]
fn groups_that_fail_over_together_share_the_disk_of_a_voter() {
    for (ms, second_primary, expected) in [(200, 0, "OK"), (201, 0, "DEGRADED"), (400, 1, "OK")] {
        let mut snapshot = two_groups(2, "");
        witness_vote(&mut snapshot, VoteEvidence::Written { ms });
        groups(&mut snapshot)[1].reports[second_primary].condition = Condition::Primary;
        groups(&mut snapshot)[1].reports[1 - second_primary].condition = Condition::Ready;
        assert_eq!(words(&snapshot)[0], expected, "{ms} ms");
        assert_eq!(
            render(&snapshot).contains("allows 200 ms for each of the 2 groups"),
            expected != "OK"
        );
    }
}

#[test]
fn a_group_that_is_starting_uses_room() {
    let mut snapshot = two_groups(1, "");
    groups(&mut snapshot)[1].reports[0].condition = Condition::Ready;
    groups(&mut snapshot)[1].reports[1].condition = Condition::Starting;
    assert_eq!(words(&snapshot)[0], "DEGRADED");
    assert!(what_if(&snapshot, 0, &lost(&["alpha"])).contains("make room"));
}

#[test]
fn a_group_that_this_node_cannot_see_may_need_the_room() {
    for (room, candidates, expected) in [
        (1, "alpha", "DEGRADED"),
        (2, "alpha", "OK"),
        (1, "witness", "OK"),
    ] {
        let mut snapshot = two_groups(room, "");
        snapshot.config.groups.last_mut().unwrap().candidates[0] = candidates.into();
        groups(&mut snapshot).pop();
        assert_eq!(
            words(&snapshot),
            [expected],
            "room={room}, also on {candidates}"
        );
    }
}

#[test]
fn a_takeover_does_not_need_the_paths_of_the_primary() {
    let mut snapshot = healthy();
    report(&mut snapshot, 0).voters.truncate(2);
    report(&mut snapshot, 0)
        .evidence
        .as_mut()
        .unwrap()
        .votes
        .remove("witness");
    let text = what_if(&snapshot, 0, &lost(&["alpha"]));
    assert!(text.contains("beta would take over"), "{text}");
    let text = what_if(&snapshot, 0, &lost(&["beta"]));
    assert!(text.contains("no node would take over"), "{text}");
}

#[test]
fn a_quarantined_voter_does_not_keep_the_primary_running() {
    let mut snapshot = healthy();
    witness_is_quarantined(&mut snapshot);
    let text = what_if(&snapshot, 0, &lost(&["beta"]));
    assert!(text.contains("no node would take over"), "{text}");
    let text = what_if(&snapshot, 0, &lost(&["witness"]));
    assert!(text.contains("alpha would remain primary"), "{text}");
}

#[test]
fn a_read_only_voter_that_missed_a_switchover_is_not_taken_for_a_rebooted_one() {
    let mut snapshot = healthy();
    witness_is_quarantined(&mut snapshot);
    witness_vote(&mut snapshot, VoteEvidence::WriteFailed { errno: 30 });
    let verdict = assess(&snapshot);
    let causes: Vec<DiagnosisKind> = verdict.groups[0]
        .faults()
        .map(|fault| fault.cause)
        .collect();
    assert_eq!(causes, [DiagnosisKind::NoMajority]);
    assert!(
        verdict.groups[0].actions()[0]
            .text
            .starts_with("check the disk")
    );
}

#[test]
fn writes_block_if_the_loss_of_a_replica_cannot_be_recorded() {
    let mut snapshot = cluster(VOLUME);
    let copies = vec!["alpha".into(), "beta".into()];
    group(&mut snapshot).state = VotingState::Voting(VoterRecord {
        copies,
        ..VoterRecord::default()
    });
    assert!(!what_if(&snapshot, 0, &lost(&["beta"])).contains("block"));
    let votes = &mut report(&mut snapshot, 0).evidence.as_mut().unwrap().votes;
    votes.insert("witness".into(), VoteEvidence::WriteFailed { errno: 30 });
    let text = what_if(&snapshot, 0, &lost(&["beta"]));
    assert!(
        text.contains("writes would block") && text.contains("witness cannot write"),
        "{text}"
    );
    assert!(
        !what_if(
            &snapshot,
            0,
            &WhatIf::Stalled {
                node: "beta".into()
            }
        )
        .contains("block")
    );
}

#[test]
fn doctor_fails_for_a_missing_majority_behind_another_fault() {
    let mut snapshot = healthy();
    witness_vote(&mut snapshot, VoteEvidence::WriteFailed { errno: 30 });
    reason(&mut snapshot, 1, Cause::Unhealthy, "full");
    let mut checks = Report::default();
    doctor::report_verdict(&assess(&snapshot), &snapshot.me, &mut checks);
    assert!(checks.0[0].grade == hotspare_checks::Grade::Bad);
}

#[test]
fn a_standby_that_reports_a_fault_is_not_promised() {
    let mut snapshot = healthy();
    for (cause, is_successor) in [
        (Cause::Notice, true),
        (Cause::Footprint, true),
        (Cause::Unhealthy, false),
    ] {
        reason(&mut snapshot, 1, cause, "cannot start on this node");
        assert_eq!(
            assess(&snapshot).groups[0].successors == ["beta"],
            is_successor
        );
        let text = what_if(&snapshot, 0, &lost(&["alpha"]));
        assert_eq!(
            text.ends_with("but beta reports a problem: cannot start on this node"),
            !is_successor,
            "{text}"
        );
    }
    let causes: Vec<_> = assess(&snapshot).groups[0]
        .findings
        .iter()
        .map(|it| (it.cause, it.reported))
        .collect();
    assert_eq!(
        causes,
        [(DiagnosisKind::StandbyUnhealthy, Some(Cause::Unhealthy))]
    );
}

#[test]
fn strict_mode_blocks_writes_without_a_second_replica() {
    let mut snapshot = cluster(&THREE_NODES.replacen(
        "candidates ",
        "replica \"db.service\" first=\"alpha\"\ncandidates ",
        1,
    ));
    local_group(&mut snapshot).copies = vec!["alpha".into(), "beta".into()];
    for (strict, node, waits) in [
        (true, "alpha", true),
        (true, "beta", true),
        (true, "witness", false),
        (false, "alpha", false),
    ] {
        snapshot.config.groups[0].replica.as_mut().unwrap().strict = strict;
        let text = what_if(&snapshot, 0, &lost(&[node]));
        assert_eq!(text.contains("but writes would wait"), waits, "{text}");
    }
}

#[test]
fn a_voter_with_another_budget_is_a_fault_in_status_and_what_if() {
    let mut snapshot = healthy();
    let text = "the voter witness runs with a longer outage-budget";
    let effect = hotspare_core::eligibility::EligibilityImpact::Warning;
    report(&mut snapshot, 0).reasons = Some(vec![Reason {
        effect,
        ..Reason::new(Cause::ConfigDiffers, text)
    }]);
    assert_eq!(words(&snapshot), ["DEGRADED"]);
    assert!(render(&snapshot).contains(&format!(
        "{text}\n  action: on any node, run `hotspare config sync`"
    )));
    assert!(what_if(&snapshot, 0, &lost(&["alpha"])).contains(&format!("; but {text}")));
}

#[test]
fn a_group_with_local_data_is_advised_to_replicate_it() {
    for removed_data in [None, Some(0x1f)] {
        let mut s = healthy();
        s.config.groups[0].candidates.truncate(1);
        s.config.groups[0].has_removed_data = removed_data.is_some();
        s.config.groups[0].removed_data = removed_data;
        group(&mut s).reports.truncate(1);
        let verdict = assess(&s);
        let finding = verdict.groups[0]
            .findings
            .iter()
            .find(|finding| finding.cause == DiagnosisKind::NoStandby)
            .unwrap();
        let actions = crate::action::join(&finding.actions, "\n");
        assert_eq!(
            actions.contains("hotspare volume add"),
            removed_data.is_some(),
            "{actions}"
        );
        assert_eq!(
            actions.contains("hotspare add-node"),
            removed_data.is_none(),
            "{actions}"
        );
    }
}
