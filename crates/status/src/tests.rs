//! Tests of the verdict, from the daemons' replies to every renderer.

mod causes;
mod failover;
mod recovery;
mod simulation;

use super::assessment::assess;
use super::forecast::predict;
use super::snapshot::{Details, Snapshot};
use super::verdict::{Grade, Problem};
use crate::views::{check, json, screen};
use crate::{doctor, metrics, notify};
use hotspare_checks::Report;
use hotspare_config::{Config, QuorumOverride};
use hotspare_core::eligibility::{CandidateCondition as Condition, Cause, Reason};
use hotspare_core::takeover::{Evidence, FenceEvidence, VoteEvidence};
use hotspare_local::reachability::{AddressReachability, Reachability};
use hotspare_local::status::links::LinkStatus;
use hotspare_local::status::volume::{VolumeStatus, WriteStall};
use hotspare_local::status::voter::{
    ClusterStatus, ReportedCandidate, Takeover, UnitFailure, VoterGroup, VoterRecord, VotingState,
};
use hotspare_local::{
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
        data_left_behind: None,
        me: "beta".into(),
        at: jiff::Timestamp::constant(100, 0).to_zoned(jiff::tz::TimeZone::UTC),
        leased: Ok(NodeStatus::default()),
        arbiter: Ok(vec![voter]),
        startup_problem: None,
        can_push: true,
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
    report(s, candidate).reasons = Some(vec![Reason::new(cause, text)]);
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

/// The expected worst finding and exit status, text that the screen must contain, and the fault.
type Case = (Problem, usize, &'static str, fn(&mut Snapshot));

const CASES: &[Case] = &[
    (
        Problem::CutOff,
        2,
        "`hotspare force --lost alpha --lost witness --reason",
        lose_quorum,
    ),
    (
        Problem::CutOff,
        2,
        "no voter is left: follow \"The only voter is lost\"",
        |s| {
            s.config.voters = vec!["alpha".into()];
            lose_quorum(s);
        },
    ),
    (
        Problem::CutOff,
        2,
        "no voter is left: set the cluster up again",
        |s| {
            s.config.voters = vec!["alpha".into(), "witness".into()];
            lose_quorum(s);
        },
    ),
    (Problem::CutOff, 2, "`hotspare-fence confirm alpha", |s| {
        *s = cluster(PAIR);
        lose_quorum(s);
    }),
    (
        Problem::CutOff,
        2,
        "alpha is unreachable\n  reason: beta does not vote until it has heard from alpha",
        |s| {
            *s = cluster(PAIR);
            local_group(s).quorum = false;
            let joining = hotspare_core::joining::JoinStage::Returning;
            group(s).state = VotingState::Joining {
                joining,
                waits_for: vec!["alpha".into()],
            };
        },
    ),
    (
        Problem::CutOff,
        2,
        "reason: alpha is unreachable\n  reason: witness is running with another",
        |s| {
            lose_quorum(s);
            let witness = VoterSummary {
                name: "witness".into(),
                answering: false,
                silent_ms: None,
                refuses: true,
            };
            local_group(s).voters.push(witness);
        },
    ),
    (
        Problem::CutOff,
        2,
        "action: copy the configuration from a working node",
        |s| {
            lose_quorum(s);
            local_group(s).voters[0].refuses = true;
        },
    ),
    (Problem::Starting, 2, "is starting on alpha", |s| {
        report(s, 0).condition = Condition::Starting
    }),
    (
        Problem::NoCurrentData,
        2,
        "on beta, run `hotspare config sync --yes`, then `hotspare force --volume data",
        |s| {
            only_alpha_in_sync(s, VOLUME);
            report(s, 0).heard_ms = 9000;
        },
    ),
    (
        Problem::NoCurrentData,
        2,
        "on alpha, run `hotspare config sync --yes`, then `hotspare force",
        |s| {
            only_alpha_in_sync(s, VOLUME);
            report(s, 0).condition = Condition::Unready;
            reason(s, 0, Cause::Replica, "its replica is unusable");
        },
    ),
    (
        Problem::ServiceFailed,
        2,
        "(00:01:19)\n  action: on alpha, check `journalctl -u a.service`",
        |s| fail(s, "a.service (signal)"),
    ),
    (Problem::ServiceFailed, 2, "`hotspare events`", |s| {
        fail(s, "an address (192.0.2.10)")
    }),
    (
        Problem::NoCurrentData,
        2,
        "which of beta and witness has the newest",
        |s| {
            only_alpha_in_sync(s, VOLUME);
            s.config.groups[0].candidates.push("witness".into());
            report(s, 0).heard_ms = 9000;
        },
    ),
    (Problem::Starting, 2, "is starting on alpha", |s| {
        group(s).reports.clear();
        let alpha = CandidateSummary {
            name: "alpha".into(),
            holder: true,
            serving: Some(false),
            ..CandidateSummary::default()
        };
        s.leased.as_mut().unwrap().groups = vec![GroupStatus {
            name: "default".into(),
            quorum: true,
            candidates: vec![alpha],
            ..GroupStatus::default()
        }];
    }),
    (Problem::NoPrimary, 2, "restore a backup", |s| {
        (0..2).for_each(|n| report(s, n).heard_ms = 9000)
    }),
    (
        Problem::NoPrimary,
        2,
        "action: raise `room` on alpha",
        |s| {
            for candidate in 0..2 {
                report(s, candidate).condition = Condition::Unready;
                reason(s, candidate, Cause::Full, "no room");
            }
        },
    ),
    (Problem::Incomplete, 2, "only partly running", |s| {
        report(s, 0).condition = Condition::Incomplete
    }),
    (Problem::Unreachable, 2, "is unreachable on alpha", |s| {
        observe(s, "alpha", [None, Some(false)])
    }),
    (Problem::WritesBlocked, 2, "strict mode", |s| {
        only_alpha_in_sync(
            s,
            &THREE_NODES.replacen(
                "candidates ",
                "replica \"db.service\" first=\"alpha\"\ncandidates ",
                1,
            ),
        );
        s.config.groups[0].replica.as_mut().unwrap().strict = true;
    }),
    (Problem::NotServing, 2, "reason: read-only", |s| {
        reason(s, 0, Cause::NotServing, "read-only")
    }),
    (
        Problem::ServiceFailed,
        2,
        "network of beta\n  action: if beta is gone for good",
        |s| {
            fail(s, "a.service (signal)");
            report(s, 1).heard_ms = 9000;
        },
    ),
    (
        Problem::NoPrimary,
        2,
        "network of alpha\n  action: if alpha is gone for good",
        |s| {
            report(s, 0).heard_ms = 4000;
            alpha_holds_lease(s, 4000);
        },
    ),
    (
        Problem::PrimaryUnreachable,
        1,
        "does not report to beta",
        |s| {
            report(s, 0).heard_ms = 9000;
            alpha_holds_lease(s, 9000);
        },
    ),
    (
        Problem::PrimaryUnreachable,
        1,
        "does not report to beta",
        |s| {
            group(s).reports.remove(0);
            alpha_holds_lease(s, 9000);
        },
    ),
    (Problem::PartlyUnreachable, 1, "not all of its", |s| {
        observe(s, "alpha", [Some(true), Some(false)])
    }),
    (Problem::Paused, 1, "action: hotspare resume", |s| {
        report(s, 0).paused = true
    }),
    (Problem::Paused, 1, "action: hotspare resume", |s| {
        group(s).reports.clear();
        alpha_holds_lease(s, 500);
        local_group(s).paused = true;
    }),
    (Problem::AddressConflict, 1, "power this node off", |s| {
        reason(s, 0, Cause::Address, "address conflict")
    }),
    (
        Problem::PrimaryUnhealthy,
        1,
        "on alpha, run `hotspare health`",
        |s| reason(s, 0, Cause::Unhealthy, "full"),
    ),
    (Problem::Resync, 1, "resync at 7 %", |s| {
        only_alpha_in_sync(s, VOLUME);
        report(s, 0).catching_up = Some(ResyncSummary {
            node: "beta".into(),
            percent: 7,
            seconds_left: None,
        });
    }),
    (Problem::NoStandby, 1, "0 of 1: a down", |s| {
        report(s, 1).heard_ms = 4000;
        s.details.links = vec![link("beta", 4000)];
    }),
    (Problem::NoStandby, 1, "runs on beta", |s| {
        report(s, 0).heard_ms = 1900;
        report(s, 1).condition = Condition::Primary;
    }),
    (Problem::StandbyUnhealthy, 1, "reason: beta: full", |s| {
        report(s, 1).reasons = None;
        report(s, 1).state = "stands by; not well: full".into();
    }),
    (Problem::StandbyUnhealthy, 1, "systemctl list-jobs", |s| {
        reason(s, 1, Cause::StartBlocked, "no response")
    }),
    (Problem::QuorumAtRisk, 1, "network of witness", |s| {
        report(s, 0).voters.truncate(2)
    }),
    (
        Problem::QuorumAtRisk,
        1,
        "witness does not renew the lease of alpha yet",
        witness_is_quarantined,
    ),
    (
        Problem::QuorumAtRisk,
        1,
        "differ\n  action: on any node, run `hotspare config sync`",
        |s| {
            let vote = VoteEvidence::NotRenewing { refuses: true };
            report(s, 0)
                .evidence
                .as_mut()
                .unwrap()
                .votes
                .insert("witness".into(), vote);
        },
    ),
    (
        Problem::QuorumAtRisk,
        1,
        "the round trip from alpha to the voter witness",
        |s| {
            report(s, 0)
                .evidence
                .as_mut()
                .unwrap()
                .votes
                .insert("witness".into(), VoteEvidence::Distant { ms: 200 });
        },
    ),
    (
        Problem::QuorumAtRisk,
        1,
        "another configuration\n  action: run `hotspare config sync --yes`",
        |s| {
            report(s, 0).voters.truncate(2);
            s.arbiter.as_mut().unwrap()[0].config_differs = vec!["witness".into()];
        },
    ),
    (Problem::TooFewVoters, 1, "no majority without it", |s| {
        s.config.voters = vec!["alpha".into()]
    }),
    (
        Problem::NoMajority,
        1,
        "beta cannot reach the voter witness",
        |s| witness_vote(s, VoteEvidence::Unreachable),
    ),
    (Problem::NoMajority, 1, "Read-only file system", |s| {
        witness_vote(s, VoteEvidence::WriteFailed { errno: 30 })
    }),
    (Problem::NoMajority, 1, "has not confirmed", |s| {
        witness_vote(s, VoteEvidence::Untested)
    }),
    (Problem::NoMajority, 1, "does not respond", |s| {
        witness_vote(s, VoteEvidence::Stalled)
    }),
    (
        Problem::NoMajority,
        1,
        "witness would not vote for beta",
        |s| witness_vote(s, VoteEvidence::Refuses),
    ),
    (Problem::NoMajority, 1, "outage-budget \"4s\"", |s| {
        witness_vote(s, VoteEvidence::Distant { ms: 200 })
    }),
    (Problem::NoMajority, 1, "outage-budget \"66s\"", |s| {
        witness_vote(s, VoteEvidence::Distant { ms: 4000 })
    }),
    (Problem::NoRoom, 1, "beta has room=1", |s| {
        *s = failover::two_groups(1, "priority 5;")
    }),
    (Problem::FenceDevice, 1, "on beta has failed", |s| {
        fence_test(s, 1, FenceEvidence::Failed)
    }),
    (Problem::FenceDevice, 1, "on alpha has not run", |s| {
        fence_test(s, 0, FenceEvidence::Untested)
    }),
    (Problem::FenceDevice, 1, "a `level` of its own", |s| {
        fence_test(s, 1, FenceEvidence::NoProof)
    }),
    (Problem::FenceDevice, 1, "on beta are inactive", |s| {
        fence_test(s, 1, FenceEvidence::Inactive)
    }),
    (Problem::SlowVoter, 1, "takes 0.8 s on witness", |s| {
        witness_vote(s, VoteEvidence::Written { ms: 800 })
    }),
    (Problem::OneReplica, 1, "only alpha has all", |s| {
        only_alpha_in_sync(s, VOLUME)
    }),
    (
        Problem::DaemonMissing,
        1,
        "hotspare-leased is not running",
        |s| {
            s.leased = Err(hotspare_daemon::Failure::new(
                hotspare_daemon::Exit::Unavailable,
                "absent",
            ))
        },
    ),
    (
        Problem::DuplicateNode,
        1,
        "192.0.2.9 has the key of beta at 192.0.2.2",
        |s| {
            let [admitted, refused] =
                [2_u8, 9].map(|host| std::net::IpAddr::from([192, 0, 2, host]));
            let duplicate = hotspare_local::status::voter::DuplicateNode {
                node: "beta".into(),
                admitted,
                refused,
            };
            s.arbiter
                .iter_mut()
                .flatten()
                .for_each(|status| status.duplicates.push(duplicate.clone()));
        },
    ),
    (
        Problem::ConfigUnknown,
        1,
        "action: on beta, run `hotspare apply`",
        |s| s.is_config_unknown = true,
    ),
    (
        Problem::LocalData,
        1,
        "fails a check: only beta has it",
        |s| s.data_left_behind = Some("only beta has it".into()),
    ),
    (Problem::WitnessUnhealthy, 1, "reason: witness: full", |s| {
        causes::witness_reports(s, Cause::Unhealthy, "full")
    }),
    (Problem::Footprint, 1, "reason: beta: lacks /etc/a", |s| {
        reason(s, 1, Cause::Footprint, "lacks /etc/a")
    }),
    (Problem::Pending, 0, "pending  edited", |s| {
        s.details.pending = vec!["edited".into()]
    }),
    (Problem::WritesWaiting, 0, "on beta for 1.2 s", |s| {
        let waits = Some(WriteStall {
            node: "beta".into(),
            milliseconds: 1200,
        });
        s.details.volumes = vec![VolumeStatus {
            waits,
            ..VolumeStatus::default()
        }];
    }),
    (Problem::LinksUnknown, 0, "links are not shown", |s| {
        s.details.links_error = Some(ControlError::HungUp)
    }),
    (Problem::Override, 0, "(fire); reinstall gamma", |s| {
        let lost = vec!["gamma".into()];
        s.config.forced = Some(QuorumOverride {
            count: 1,
            reason: "fire".into(),
            lost,
            back: vec![],
            votes: vec![],
        });
    }),
    (
        Problem::Warning,
        0,
        "warning  default on alpha: close",
        |s| reason(s, 0, Cause::NearMiss, "close"),
    ),
    (Problem::Warning, 0, "was interrupted, repeat it", |s| {
        s.details.unfinished = vec!["data".into()]
    }),
    (Problem::Warning, 0, "a firewall may be", |s| {
        observe(s, "alpha", [Some(true), None])
    }),
    (Problem::Warning, 0, "older release", |s| {
        report(s, 1).evidence = None;
        group(s).reports.remove(0);
    }),
];

#[test]
fn all_renderers_agree_on_every_finding() {
    // A node in an unknown state has no group to render; see `faults_outside_any_group_reach_every_renderer`.
    for cause in Problem::ALL
        .iter()
        .filter(|cause| **cause != Problem::StateUnknown)
    {
        assert!(
            CASES.iter().any(|case| case.0 == *cause),
            "{cause:?} has no case"
        );
    }
    for &(cause, status, words, fault) in CASES {
        let mut snapshot = healthy();
        fault(&mut snapshot);
        let verdict = assess(&snapshot);
        let group = &verdict.groups[0];
        let text = render_all(&snapshot);
        assert_eq!(
            render(&snapshot).matches("  action: ").count() > 1,
            verdict
                .groups
                .iter()
                .filter(|it| it.grade() > Grade::Protected)
                .count()
                > 1,
            "{text}"
        );
        assert_eq!(
            group
                .findings
                .iter()
                .chain(&verdict.general)
                .next()
                .map(|worst| worst.cause),
            Some(cause),
            "{text}"
        );
        assert!(text.contains(words), "{words}\n{text}");
        assert!(
            group.faults().all(|fault| !fault.actions.is_empty()),
            "{text}"
        );
        let headlines = [["OK", "OK"], ["DEGRADED", "PAUSED"], ["DOWN", "CUT OFF"]][status];
        assert!(
            headlines
                .iter()
                .any(|word| text.starts_with(word) && group.text().starts_with(word)),
            "{text}"
        );
        assert_eq!(verdict.grade().exit() as usize, status, "{text}");
        let (exit, line) = check::render(&verdict);
        assert!(
            exit as usize == status && line.starts_with(["OK", "WARNING", "CRITICAL"][status]),
            "{line}"
        );
        assert_eq!(
            json::answers(&snapshot, &verdict)[0]["grade"],
            ["protected", "unprotected", "down"][status]
        );
        let sample = format!(
            "hotspare_grade{{cluster=\"{}\",group=\"default\"}} {status}\n",
            snapshot.config.cluster
        );
        assert!(
            metrics::render(&snapshot, &verdict).contains(&sample),
            "{text}"
        );
        assert_eq!(
            notify::event_for(notify::subjects(&snapshot)[0].grade),
            ["back", "degraded", "down"][status]
        );
        let verbose = screen::render_faults(&verdict, false);
        assert!(
            verbose.is_empty() == (status == 0)
                && group.actions().iter().all(|it| verbose.contains(it)),
            "{text}"
        );
        assert!(
            cause != Problem::Warning || verdict.warnings().concat().contains(words),
            "{text}"
        );
        let mut checks = Report::default();
        doctor::report_verdict(&verdict, &snapshot.me, &mut checks);
        assert_eq!(
            checks.0[0].grade == hotspare_checks::Grade::Passed,
            status == 0,
            "{text}"
        );
        assert!(
            !checks.0[0].text.contains("on beta, run `hotspare doctor`"),
            "{text}"
        );
        if matches!(
            cause,
            Problem::NoMajority | Problem::NoRoom | Problem::TooFewVoters | Problem::SlowVoter
        ) {
            let forecast = predict(
                &snapshot.config,
                &snapshot.groups(),
                &group.state,
                &WhatIf::Lost {
                    nodes: vec!["alpha".into()],
                },
            );
            assert!(
                forecast.contains(if cause == Problem::SlowVoter {
                    words
                } else {
                    "no node would take over"
                }),
                "{forecast}"
            );
        }
    }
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
    assert_eq!(assess(&locks).grade(), Grade::Protected);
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
        assert_eq!(verdict.grade(), Grade::Unprotected);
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
            .filter(|it| it.is_sender && it.grade == Grade::Unprotected);
        assert_eq!(alerts.count(), usize::from(word == "DEGRADED"));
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
fn healthy_group_is_ok() {
    let mut snapshot = healthy();
    observe(&mut snapshot, "beta", [Some(false); 2]); // These refer to a former primary.
    report(&mut snapshot, 0).state = "structured reasons take precedence; not well: ".into();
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
    assert_eq!(assess(&cluster(PAIR)).grade(), Grade::Protected);
}

#[test]
fn only_an_older_release_is_ok_without_its_reasons() {
    for (candidate, name) in ["alpha", "beta"].into_iter().enumerate() {
        for (version, expected) in [
            (Some("0.4.0"), Grade::Unprotected),
            (None, Grade::Protected),
        ] {
            let mut snapshot = healthy();
            snapshot
                .leased
                .as_mut()
                .unwrap()
                .versions
                .insert(name.into(), version.map(str::to_owned));
            report(&mut snapshot, candidate).reasons = None;
            report(&mut snapshot, candidate).evidence = None;
            assert_eq!(
                assess(&snapshot).grade(),
                expected,
                "{name} with {version:?}"
            );

            // The lease client may have the report that a restarted arbiter lacks.
            let line = CandidateSummary {
                name: name.into(),
                reasons: Some(Vec::new()),
                ..CandidateSummary::default()
            };
            local_group(&mut snapshot).candidates = vec![line];
            assert_eq!(
                assess(&snapshot).grade(),
                Grade::Protected,
                "{name} with {version:?}"
            );
        }
    }
}

#[test]
fn json_keeps_its_released_values() {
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
        (&document["grade"], &document["word"]),
        (&"unprotected".into(), &"DEGRADED".into())
    );
    let cells = ["node", "says", "votes"];
    let nodes: Vec<_> = document["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|node| cells.map(|cell| node[cell].as_str()))
        .collect();
    assert_eq!(
        nodes,
        [
            [Some("alpha"), Some("leads"), Some("yes")],
            [Some("beta"), Some("silent"), Some("silent")],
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
