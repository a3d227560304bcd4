//! Tests of the verdict, from the daemons' replies to every renderer.

mod causes;
mod failover;
mod recovery;
mod renderers;
mod simulation;

use super::assessment::assess;
use super::forecast::predict;
use super::snapshot::{Details, Snapshot};
use super::verdict::{DiagnosisKind, Protection};
use crate::views::{check, json, screen};
use crate::{doctor, metrics, notify};
use hotspare_checks::Report;
use hotspare_config::{Config, QuorumOverride};
use hotspare_core::eligibility::{CandidateCondition as Condition, Cause, Reason, Subcause};
use hotspare_core::takeover::{Evidence, FenceEvidence, VoteEvidence};
use hotspare_ipc::reachability::{AddressReachability, Reachability};
use hotspare_ipc::status::links::LinkStatus;
use hotspare_ipc::status::volume::{VolumeStatus, WriteStall};
use hotspare_ipc::status::voter::{
    ClusterStatus, ReportedCandidate, Takeover, UnitFailure, VoterGroup, VoterRecord, VotingState,
};
use hotspare_ipc::{
    CandidateSummary, ControlError, GroupStatus, NodeStatus, ResyncSummary, VoterSummary,
};
use hotspare_ui::args::WhatIf;

const THREE_NODES: &str = include_str!("../../../kdl-examples/three-node.kdl");
const VOLUME: &str = include_str!("../../../kdl-examples/volume.kdl");
const PAIR: &str = include_str!("../../../kdl-examples/two-nodes.kdl");

/// Returns beta's view of a healthy cluster in which alpha is primary, 100 s after the Unix epoch.
fn cluster(text: &str) -> Snapshot {
    let config = Config::parse("cluster.kdl", text).unwrap();
    let report = |node: &str, condition| ReportedCandidate {
        node: node.into(),
        condition,
        voters: config.voters.clone(),
        reasons: Some(Vec::new()),
        evidence: Some(Evidence {
            votes: config
                .voters
                .iter()
                .map(|voter| (voter.clone(), VoteEvidence::Written { ms: 2 }))
                .collect(),
            fence: config.fence_votes().then_some(FenceEvidence::Passed),
        }),
        ..ReportedCandidate::default()
    };
    let groups = config
        .groups
        .iter()
        .filter(|group| !group.is_lock())
        .map(|group| VoterGroup {
            name: group.name.clone(),
            state: VotingState::Voting(VoterRecord {
                holder: Some("alpha".into()),
                ..VoterRecord::default()
            }),
            reports: vec![
                report("alpha", Condition::Primary),
                report("beta", Condition::Ready),
            ],
            served_ms: Some(15_000),
            reachability: None,
        });
    let voter = ClusterStatus {
        cluster: config.cluster.clone(),
        groups: groups.collect(),
        ..ClusterStatus::default()
    };
    Snapshot {
        config,
        is_config_unknown: false,
        me: "beta".into(),
        at: jiff::Timestamp::constant(100, 0).to_zoned_datetime(jiff::tz::TimeZone::UTC),
        leased: Ok(NodeStatus::default()),
        arbiter: Ok(vec![voter]),
        startup_problem: None,
        details: Details::default(),
    }
}

pub fn healthy() -> Snapshot {
    cluster(THREE_NODES)
}

fn group(s: &mut Snapshot) -> &mut VoterGroup {
    &mut s.arbiter.as_mut().unwrap()[0].groups[0]
}

pub fn report(s: &mut Snapshot, candidate: usize) -> &mut ReportedCandidate {
    &mut group(s).reports[candidate]
}

pub fn link(peer: &str, heard_ms: u64) -> LinkStatus {
    serde_json::from_value(
        serde_json::json!({"peer": peer, "link": "a", "state": "late", "heard_ms": heard_ms}),
    )
    .unwrap()
}

fn witness_vote(s: &mut Snapshot, vote: VoteEvidence) {
    report(s, 1)
        .evidence
        .as_mut()
        .unwrap()
        .votes
        .insert("witness".into(), vote);
}

pub fn witness_is_quarantined(s: &mut Snapshot) {
    report(s, 0).evidence.as_mut().unwrap().votes.insert(
        "witness".into(),
        VoteEvidence::NotRenewing { refuses: false },
    );
}

fn reason(s: &mut Snapshot, candidate: usize, cause: Cause, text: &str) {
    reports(s, candidate, Reason::new(cause, text));
}

fn reports(s: &mut Snapshot, candidate: usize, reason: Reason) {
    report(s, candidate).reasons = Some(vec![reason]);
}

fn fence_test(s: &mut Snapshot, candidate: usize, result: FenceEvidence) {
    *s = cluster(PAIR);
    report(s, candidate).evidence.as_mut().unwrap().fence = Some(result);
}

fn only_alpha_in_sync(s: &mut Snapshot, text: &str) {
    *s = cluster(text);
    group(s).state = VotingState::Voting(VoterRecord {
        copies: vec!["alpha".into()],
        ..VoterRecord::default()
    });
    local_group(s).copies = vec!["alpha".into()];
}

/// Returns the lease client's view of the group, with quorum.
fn local_group(s: &mut Snapshot) -> &mut GroupStatus {
    let groups = &mut s.leased.as_mut().unwrap().groups;
    if groups.is_empty() {
        groups.push(GroupStatus {
            name: "default".into(),
            quorum: true,
            ..GroupStatus::default()
        });
    }
    &mut groups[0]
}

fn alpha_holds_lease(s: &mut Snapshot, silent_ms: u64) {
    let alpha = CandidateSummary {
        name: "alpha".into(),
        holder: true,
        silent_ms: Some(silent_ms),
        reasons: Some(Vec::new()),
        ..CandidateSummary::default()
    };
    local_group(s).candidates = vec![alpha];
    local_group(s).lease_ms = 5000;
}

fn observe(s: &mut Snapshot, primary: &str, results: [Option<bool>; 2]) {
    let address = |reachable| AddressReachability {
        address: [192, 0, 2, 10].into(),
        reachable,
        reachable_from: Vec::new(),
        unreachable_from: vec!["beta".into()],
    };
    group(s).reachability = Some(Reachability {
        primary: primary.into(),
        addresses: results.map(address).into(),
        ..Reachability::default()
    });
}

fn lose_quorum(s: &mut Snapshot) {
    let own = s.config.voters.iter().filter(|voter| **voter == s.me);
    let voters = own.map(|name| VoterSummary {
        name: name.clone(),
        answering: true,
        silent_ms: None,
        refuses: false,
    });
    s.leased.as_mut().unwrap().groups = vec![GroupStatus {
        name: "default".into(),
        voters: voters.collect(),
        ..GroupStatus::default()
    }];
}

fn fail(s: &mut Snapshot, what: &str) {
    report(s, 0).condition = Condition::Unready;
    report(s, 0).failed = Some(UnitFailure {
        what: what.into(),
        ms: 21_000,
        retry_ms: 101_000,
    });
}

/// Returns the screen, followed by the verbose explanation.
fn render_all(s: &Snapshot) -> String {
    render(s) + &screen::render_faults(&assess(s), false)
}

fn render(s: &Snapshot) -> String {
    screen::render(s, &assess(s), false)
}

#[test]
fn faults_outside_any_group_reach_every_renderer() {
    let absent = || hotspare_daemon::Failure::new(hotspare_daemon::Exit::Unavailable, "absent");
    let mut joining = cluster(include_str!("../../../kdl-examples/voter-change.kdl"));
    joining.me = "newcomer".into();
    joining.leased = Err(absent());
    let mut bystander = healthy();
    bystander.me = "gamma".into();
    bystander.arbiter = Err(absent());
    let mut runs_locks = healthy();
    runs_locks.me = "gamma".into();
    (runs_locks.arbiter, runs_locks.leased) = (Err(absent()), Err(absent()));
    let nodes = THREE_NODES.split("group ").next().unwrap();
    let mut lock = cluster(&format!(
        "{nodes}\ngroup \"lock\" {{ candidates \"alpha\"; }}\n"
    ))
    .config
    .groups
    .remove(0);
    lock.candidates = vec!["gamma".into()];
    runs_locks.config.groups.push(lock);
    assert!(assess(&runs_locks).unknown().is_none());
    let mut locks = cluster(&format!(
        "{nodes}\ngroup \"lock\" {{ candidates \"alpha\" \"beta\"; }}\n"
    ));
    assert_eq!(assess(&locks).grade(), Protection::Protected);
    locks.arbiter = Err(absent());
    for (snapshot, word, status, words) in [
        (joining, "UNKNOWN", 3, "the voters are changing"),
        (bystander, "UNKNOWN", 3, "no service reports its state"),
        (locks, "DEGRADED", 1, "hotspare-arbiter is not running"),
    ] {
        let verdict = assess(&snapshot);
        let text = render(&snapshot);
        assert!(
            text.starts_with(word) && text.matches(words).count() == 1,
            "{text}"
        );
        assert_eq!(verdict.grade(), Protection::Unprotected);
        assert!(screen::render_faults(&verdict, false).contains(words));
        let (exit, line) = check::render(&verdict);
        assert!(exit as usize == status && line.contains(words), "{line}");
        let sample = format!(
            "hotspare_node_grade{{cluster=\"{}\",node=\"{}\"}} 1\n",
            snapshot.config.cluster, snapshot.me
        );
        assert!(metrics::render(&snapshot, &verdict).contains(&sample));
        let mut checks = Report::default();
        doctor::report_verdict(&verdict, &snapshot.me, &mut checks);
        assert!(
            checks.0[0].grade == hotspare_checks::Grade::Warn && checks.0[0].text.contains(words)
        );
        let alerts = notify::subjects(&snapshot)
            .into_iter()
            .filter(|it| it.is_sender && it.grade == Protection::Unprotected);
        assert_eq!(alerts.count(), usize::from(word == "DEGRADED"));
    }
}

#[test]
fn a_faulty_start_shows_what_is_tried_next() {
    let next = "the group moves to beta in 20 s";
    let mut s = healthy();
    report(&mut s, 0).condition = Condition::Starting;
    reason(&mut s, 0, Cause::ServiceFault, next);
    let screen = render(&s);
    assert!(screen.contains("is starting on alpha"), "{screen}");
    assert!(screen.contains(next), "{screen}");

    fail(&mut s, "a.service (exit-code)");
    report(&mut s, 0).condition = Condition::Starting;
    reason(&mut s, 0, Cause::Backoff, next);
    let screen = render(&s);
    for text in [
        "has failed on alpha",
        next,
        "`journalctl -u a.service` and fix the cause; it is restarted automatically",
    ] {
        assert!(screen.contains(text), "{screen}");
    }
}

#[test]
fn an_unreadable_configuration_is_unknown() {
    let verdict = super::assessment::without_configuration("permission denied");
    assert_eq!(verdict.grade().exit() as usize, 1);
    assert_eq!(check::render(&verdict).0 as usize, 3);
    let text = screen::render_faults(&verdict, false);
    assert!(
        text.starts_with("UNKNOWN") && text.contains("permission denied"),
        "{text}"
    );
    assert_eq!(verdict.notes(), [text.trim_end()]);
}

#[test]
fn each_group_has_a_sender_that_knows_it() {
    let senders = |s: &Snapshot| {
        notify::subjects(s)
            .iter()
            .map(|it| it.is_sender)
            .collect::<Vec<_>>()
    };
    let mut snapshot = failover::two_groups(2, "");
    assert_eq!(senders(&snapshot), [false, false]);
    snapshot.config.groups.last_mut().unwrap().candidates[0] = "witness".into();
    assert_eq!(senders(&snapshot), [false, true]);
    let mut snapshot = healthy();
    snapshot.leased = Err(hotspare_daemon::Failure::new(
        hotspare_daemon::Exit::Unavailable,
        "absent",
    ));
    assert_eq!(senders(&snapshot), [true], "only this node knows the fault");
}

#[test]
fn the_continuation_of_a_note_is_indented() {
    let mut s = healthy();
    s.details.pending = vec!["refused\nUndo it.".into()];
    assert!(render(&s).contains("pending  refused\n         Undo it.\n"));
}

#[test]
fn healthy_group_is_ok() {
    let mut snapshot = healthy();
    observe(&mut snapshot, "beta", [Some(false); 2]); // These refer to a former primary.
    report(&mut snapshot, 0).moved = Some(Takeover {
        from: "beta".into(),
        ms: 60_000,
        out_ms: 900,
    });
    let expected = "\
OK       default runs on alpha, and beta can take over
  node     default  votes
  alpha    primary  yes
  beta *   standby  yes
  witness  -        yes
last takeover  00:00:40 beta -> alpha, units started within 0.9 s
";
    assert_eq!(render(&snapshot), expected);
    assert_eq!(assess(&cluster(PAIR)).grade(), Protection::Protected);
}

#[test]
fn no_candidate_is_ok_without_its_reasons() {
    for (candidate, name) in ["alpha", "beta"].into_iter().enumerate() {
        let mut snapshot = healthy();
        report(&mut snapshot, candidate).reasons = None;
        report(&mut snapshot, candidate).evidence = None;
        assert_eq!(assess(&snapshot).grade(), Protection::Unprotected, "{name}");

        // The lease client may have the report that a restarted arbiter lacks.
        let line = CandidateSummary {
            name: name.into(),
            reasons: Some(Vec::new()),
            ..CandidateSummary::default()
        };
        local_group(&mut snapshot).candidates = vec![line];
        assert_eq!(assess(&snapshot).grade(), Protection::Protected, "{name}");
    }
}

#[test]
fn json_keeps_its_values() {
    let mut snapshot = healthy();
    report(&mut snapshot, 0).moved = Some(Takeover {
        from: "beta".into(),
        ms: 60_000,
        out_ms: 900,
    });
    report(&mut snapshot, 0).voters.remove(1);
    report(&mut snapshot, 1).heard_ms = 9000;
    let document = &json::answers(&snapshot, &assess(&snapshot))[0];
    assert_eq!(
        (&document["grade"], &document["label"]),
        (&"unprotected".into(), &"DEGRADED".into())
    );
    let cells = ["node", "display", "votes"];
    let nodes: Vec<_> = document["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|node| cells.map(|cell| node[cell].as_str()))
        .collect();
    assert_eq!(
        nodes,
        [
            [Some("alpha"), Some("primary"), Some("yes")],
            [Some("beta"), Some("unreachable"), Some("silent")],
            [Some("witness"), None, Some("yes")],
        ]
    );
    assert_eq!(
        (&document["moved"]["to"], &document["moved"]["at"]),
        (&"alpha".into(), &"00:00:40".into())
    );
}

#[test]
fn many_groups_are_sorted_by_severity_and_summarised() {
    let more = (0..63).map(|n| {
        format!("group \"g{n}\" {{ candidates \"alpha\" \"beta\"; unit \"g{n}.service\"; }}\n")
    });
    let mut snapshot = cluster(&(THREE_NODES.to_owned() + &more.collect::<String>()));
    snapshot.arbiter.as_mut().unwrap()[0].groups[63].reports[0].condition = Condition::Unready;
    let text = render(&snapshot);
    assert!(text.starts_with("DOWN     g62 is not running"), "{text}");
    assert!(
        text.contains("  alpha    not ready 1, primary 63  yes\n"),
        "{text}"
    );
}
