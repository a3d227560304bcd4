//! Tests that every renderer shows every kind of finding with the same grade.

use super::*;

/// The expected worst finding and exit status, text that the screen must contain, and the fault.
type Case = (DiagnosisKind, usize, &'static str, fn(&mut Snapshot));

const CASES: &[Case] = &[
    (
        DiagnosisKind::CutOff,
        2,
        "`hotspare force --lost alpha --lost witness --reason",
        lose_quorum,
    ),
    (
        DiagnosisKind::CutOff,
        2,
        "no voter is left: follow \"The only voter is lost\"",
        |s| {
            s.config.voters = vec!["alpha".into()];
            lose_quorum(s);
        },
    ),
    (
        DiagnosisKind::CutOff,
        2,
        "no voter is left: set the cluster up again",
        |s| {
            s.config.voters = vec!["alpha".into(), "witness".into()];
            lose_quorum(s);
        },
    ),
    (
        DiagnosisKind::CutOff,
        2,
        "`hotspare-fence confirm alpha",
        |s| {
            *s = cluster(PAIR);
            lose_quorum(s);
        },
    ),
    (
        DiagnosisKind::CutOff,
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
        DiagnosisKind::CutOff,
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
        DiagnosisKind::CutOff,
        2,
        "action: copy the configuration from a working node",
        |s| {
            lose_quorum(s);
            local_group(s).voters[0].refuses = true;
        },
    ),
    (DiagnosisKind::Starting, 2, "is starting on alpha", |s| {
        report(s, 0).condition = Condition::Starting
    }),
    (
        DiagnosisKind::NoCurrentData,
        2,
        "on beta, run `hotspare force --volume data",
        |s| {
            only_alpha_in_sync(s, VOLUME);
            report(s, 0).heard_ms = 9000;
        },
    ),
    (
        DiagnosisKind::NoCurrentData,
        2,
        "on alpha, run `hotspare force",
        |s| {
            only_alpha_in_sync(s, VOLUME);
            report(s, 0).condition = Condition::Unready;
            reason(s, 0, Cause::Replica, "its replica is unusable");
        },
    ),
    (
        DiagnosisKind::ServiceFailed,
        2,
        "(00:01:19)\n  action: on alpha, check `journalctl -u a.service`",
        |s| fail(s, "a.service (signal)"),
    ),
    (DiagnosisKind::ServiceFailed, 2, "`hotspare events`", |s| {
        fail(s, "an address (192.0.2.10)")
    }),
    (
        DiagnosisKind::NoCurrentData,
        2,
        "which of beta and witness has the newest",
        |s| {
            only_alpha_in_sync(s, VOLUME);
            s.config.groups[0].candidates.push("witness".into());
            report(s, 0).heard_ms = 9000;
        },
    ),
    (DiagnosisKind::Starting, 2, "is starting on alpha", |s| {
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
    (DiagnosisKind::NoPrimary, 2, "restore a backup", |s| {
        (0..2).for_each(|n| report(s, n).heard_ms = 9000)
    }),
    (
        DiagnosisKind::NoPrimary,
        2,
        "action: raise `room` on alpha",
        |s| {
            for candidate in 0..2 {
                report(s, candidate).condition = Condition::Unready;
                reason(s, candidate, Cause::Full, "no room");
            }
        },
    ),
    (DiagnosisKind::Incomplete, 2, "only partly running", |s| {
        report(s, 0).condition = Condition::Incomplete
    }),
    (
        DiagnosisKind::Unreachable,
        2,
        "is unreachable on alpha",
        |s| observe(s, "alpha", [None, Some(false)]),
    ),
    (DiagnosisKind::WritesBlocked, 2, "strict mode", |s| {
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
    (DiagnosisKind::NotServing, 2, "reason: read-only", |s| {
        reason(s, 0, Cause::NotServing, "read-only")
    }),
    (
        DiagnosisKind::ServiceFailed,
        2,
        "network of beta\n  action: if beta is gone for good",
        |s| {
            fail(s, "a.service (signal)");
            report(s, 1).heard_ms = 9000;
        },
    ),
    (
        DiagnosisKind::NoPrimary,
        2,
        "network of alpha\n  action: if alpha is gone for good",
        |s| {
            report(s, 0).heard_ms = 4000;
            alpha_holds_lease(s, 4000);
        },
    ),
    (
        DiagnosisKind::PrimaryUnreachable,
        1,
        "does not report to beta",
        |s| {
            report(s, 0).heard_ms = 9000;
            alpha_holds_lease(s, 9000);
        },
    ),
    (
        DiagnosisKind::PrimaryUnreachable,
        1,
        "does not report to beta",
        |s| {
            group(s).reports.remove(0);
            alpha_holds_lease(s, 9000);
        },
    ),
    (DiagnosisKind::PartlyUnreachable, 1, "not all of its", |s| {
        observe(s, "alpha", [Some(true), Some(false)])
    }),
    (DiagnosisKind::Paused, 1, "action: hotspare resume", |s| {
        report(s, 0).paused = true
    }),
    (DiagnosisKind::Paused, 1, "action: hotspare resume", |s| {
        group(s).reports.clear();
        alpha_holds_lease(s, 500);
        local_group(s).paused = true;
    }),
    (
        DiagnosisKind::AddressConflict,
        1,
        "power this node off",
        |s| {
            let conflict = Reason::new(Cause::Address, "address conflict");
            reports(s, 0, conflict.with_subcause(Subcause::AddressConflict))
        },
    ),
    (
        DiagnosisKind::PrimaryUnhealthy,
        1,
        "on alpha, run `hotspare health`",
        |s| reason(s, 0, Cause::Unhealthy, "full"),
    ),
    (DiagnosisKind::Resync, 1, "resync at 7 %", |s| {
        only_alpha_in_sync(s, VOLUME);
        report(s, 0).catching_up = Some(ResyncSummary {
            node: "beta".into(),
            percent: 7,
            seconds_left: None,
        });
    }),
    (DiagnosisKind::NoStandby, 1, "0 of 1: a down", |s| {
        report(s, 1).heard_ms = 4000;
        s.details.links = vec![link("beta", 4000)];
    }),
    (DiagnosisKind::NoStandby, 1, "runs on beta", |s| {
        report(s, 0).heard_ms = 1900;
        report(s, 1).condition = Condition::Primary;
    }),
    (
        DiagnosisKind::StandbyUnhealthy,
        1,
        "systemctl list-jobs",
        |s| reason(s, 1, Cause::StartBlocked, "no response"),
    ),
    (DiagnosisKind::QuorumAtRisk, 1, "network of witness", |s| {
        report(s, 0).voters.truncate(2)
    }),
    (
        DiagnosisKind::QuorumAtRisk,
        1,
        "witness does not renew the lease of alpha yet",
        witness_is_quarantined,
    ),
    (
        DiagnosisKind::QuorumAtRisk,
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
        DiagnosisKind::QuorumAtRisk,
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
        DiagnosisKind::QuorumAtRisk,
        1,
        "another configuration\n  action: run `hotspare config sync --yes`",
        |s| {
            report(s, 0).voters.truncate(2);
            s.arbiter.as_mut().unwrap()[0].config_differs = vec!["witness".into()];
        },
    ),
    (
        DiagnosisKind::TooFewVoters,
        1,
        "no majority without it",
        |s| s.config.voters = vec!["alpha".into()],
    ),
    (
        DiagnosisKind::NoMajority,
        1,
        "beta cannot reach the voter witness",
        |s| witness_vote(s, VoteEvidence::Unreachable),
    ),
    (DiagnosisKind::NoMajority, 1, "Read-only file system", |s| {
        witness_vote(s, VoteEvidence::WriteFailed { errno: 30 })
    }),
    (DiagnosisKind::NoMajority, 1, "has not confirmed", |s| {
        witness_vote(s, VoteEvidence::Untested)
    }),
    (DiagnosisKind::NoMajority, 1, "does not respond", |s| {
        witness_vote(s, VoteEvidence::Stalled)
    }),
    (
        DiagnosisKind::NoMajority,
        1,
        "witness would not vote for beta",
        |s| witness_vote(s, VoteEvidence::Refuses),
    ),
    (DiagnosisKind::NoMajority, 1, "outage-budget \"4s\"", |s| {
        witness_vote(s, VoteEvidence::Distant { ms: 200 })
    }),
    (DiagnosisKind::NoMajority, 1, "outage-budget \"66s\"", |s| {
        witness_vote(s, VoteEvidence::Distant { ms: 4000 })
    }),
    (DiagnosisKind::NoRoom, 1, "beta has room=1", |s| {
        *s = failover::two_groups(1, "priority 5;")
    }),
    (DiagnosisKind::FenceDevice, 1, "on beta has failed", |s| {
        fence_test(s, 1, FenceEvidence::Failed)
    }),
    (DiagnosisKind::FenceDevice, 1, "on alpha has not run", |s| {
        fence_test(s, 0, FenceEvidence::Untested)
    }),
    (DiagnosisKind::FenceDevice, 1, "a `level` of its own", |s| {
        fence_test(s, 1, FenceEvidence::NoProof)
    }),
    (DiagnosisKind::FenceDevice, 1, "on beta are inactive", |s| {
        fence_test(s, 1, FenceEvidence::Inactive)
    }),
    (DiagnosisKind::SlowVoter, 1, "takes 0.8 s on witness", |s| {
        witness_vote(s, VoteEvidence::Written { ms: 800 })
    }),
    (DiagnosisKind::OneReplica, 1, "only alpha has all", |s| {
        only_alpha_in_sync(s, VOLUME)
    }),
    (
        DiagnosisKind::DaemonMissing,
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
        DiagnosisKind::DuplicateNode,
        1,
        "192.0.2.9 has the key of beta at 192.0.2.2",
        |s| {
            let [admitted, refused] =
                [2_u8, 9].map(|host| std::net::IpAddr::from([192, 0, 2, host]));
            let duplicate = hotspare_ipc::status::voter::DuplicateNode {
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
        DiagnosisKind::ConfigUnknown,
        1,
        "action: on beta, run `hotspare apply`",
        |s| s.is_config_unknown = true,
    ),
    (
        DiagnosisKind::WitnessUnhealthy,
        1,
        "reason: witness: full",
        |s| causes::witness_reports(s, Cause::Unhealthy, "full"),
    ),
    (
        DiagnosisKind::Footprint,
        1,
        "reason: beta: lacks /etc/a",
        |s| reason(s, 1, Cause::Footprint, "lacks /etc/a"),
    ),
    (
        DiagnosisKind::Backup,
        1,
        "reason: beta: the disk is full",
        |s| reason(s, 1, Cause::Backup, "the disk is full"),
    ),
    (DiagnosisKind::Pending, 0, "pending  edited", |s| {
        s.details.pending = vec!["edited".into()]
    }),
    (DiagnosisKind::WritesWaiting, 0, "on beta for 1.2 s", |s| {
        let waits = Some(WriteStall {
            node: "beta".into(),
            milliseconds: 1200,
        });
        s.details.volumes = vec![VolumeStatus {
            waits,
            ..VolumeStatus::default()
        }];
    }),
    (DiagnosisKind::LinksUnknown, 0, "links are not shown", |s| {
        s.details.links_error = Some(ControlError::HungUp)
    }),
    (DiagnosisKind::Override, 0, "(fire); reinstall gamma", |s| {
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
        DiagnosisKind::Warning,
        0,
        "warning  default on alpha: close",
        |s| reason(s, 0, Cause::NearMiss, "close"),
    ),
    (
        DiagnosisKind::Warning,
        0,
        "was interrupted, repeat it",
        |s| s.details.unfinished = vec!["if it was interrupted, repeat it".into()],
    ),
    (DiagnosisKind::Warning, 0, "a firewall may be", |s| {
        observe(s, "alpha", [Some(true), None])
    }),
];

#[test]
fn all_renderers_agree_on_every_finding() {
    // A node in an unknown state has no group to render; see `faults_outside_any_group_reach_every_renderer`.
    for cause in DiagnosisKind::ALL
        .iter()
        .filter(|cause| **cause != DiagnosisKind::StateUnknown)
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
                .filter(|it| it.grade() > Protection::Protected)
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
                && group.actions().iter().all(|it| verbose.contains(&it.text)),
            "{text}"
        );
        assert!(
            cause != DiagnosisKind::Warning || verdict.warnings().concat().contains(words),
            "{text}"
        );
        let mut checks = Report::default();
        doctor::report_verdict(&verdict, &snapshot.me, &mut checks);
        assert_eq!(
            checks.0[0].grade == hotspare_checks::Grade::Good,
            status == 0,
            "{text}"
        );
        assert!(
            !checks.0[0].text.contains("on beta, run `hotspare doctor`"),
            "{text}"
        );
        if matches!(
            cause,
            DiagnosisKind::NoMajority
                | DiagnosisKind::NoRoom
                | DiagnosisKind::TooFewVoters
                | DiagnosisKind::SlowVoter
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
                forecast.contains(if cause == DiagnosisKind::SlowVoter {
                    words
                } else {
                    "no node would take over"
                }),
                "{forecast}"
            );
        }
    }
}
