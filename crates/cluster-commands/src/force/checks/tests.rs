use super::*;
use hotspare_ipc::status::voter::{ClusterStatus, ReportedCandidate, VoterGroup, VoterRecord};
use hotspare_ipc::{CandidateSummary, NodeStatus};
use hotspare_local_node::edit::parse;
use std::time::Duration;

const THREE: &str = include_str!("../../../../../kdl-examples/three-node.kdl");
const PAIR: &str = include_str!("../../../../../kdl-examples/two-nodes.kdl");
const VOLUME: &str = include_str!("../../../../../kdl-examples/volume.kdl");

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(Into::into).collect()
}

/// Returns what alpha sees while only the voters in `answering` answer.
fn observe(text: &str, answering: &str) -> (Config, Observation) {
    let config = parse(text).unwrap();
    let name = config.groups[0].name.clone();
    let voter = |name: &String| {
        let answering = words(answering).contains(name);
        VoterSummary {
            name: name.clone(),
            answering,
            silent_ms: answering.then_some(10),
            refuses: false,
        }
    };
    let candidate = |name: &String| CandidateSummary {
        name: name.clone(),
        ..CandidateSummary::default()
    };
    let group = GroupStatus {
        name: name.clone(),
        voters: config.voters.iter().map(voter).collect(),
        candidates: config.groups[0].candidates.iter().map(candidate).collect(),
        ..GroupStatus::default()
    };
    let state = VotingState::Voting(VoterRecord::default());
    let votes = VoterGroup {
        name,
        state,
        reports: vec![],
        served_ms: None,
        reachability: None,
    };
    let seen = Observation {
        lease: Some(NodeStatus {
            groups: vec![group],
            ..NodeStatus::default()
        }),
        voter: Some(ClusterStatus {
            groups: vec![votes],
            ..ClusterStatus::default()
        }),
        links: Vec::new(),
        window: Duration::from_secs(2),
    };
    (config, seen)
}

fn group(seen: &mut Observation) -> &mut GroupStatus {
    &mut seen.lease.as_mut().unwrap().groups[0]
}

fn votes(seen: &mut Observation) -> &mut VoterGroup {
    &mut seen.voter.as_mut().unwrap().groups[0]
}

#[track_caller]
fn expect(result: Result<(), Failure>, text: &str) {
    let outcome = result.map_or_else(|failure| failure.to_string(), |()| "accepted".into());
    assert!(outcome.contains(text), "{outcome}");
}

#[test]
fn nodes_are_declared_lost_only_if_that_restores_quorum() {
    let (config, mut seen) = observe(THREE, "alpha");
    let lose = |names, seen: &Observation| check_lost(&config, "alpha", &words(names), seen);
    expect(lose("beta witness", &seen), "accepted");
    expect(lose("beta", &seen), "only 1 of 2 voters");
    expect(lose("beta", &seen), "(--lost beta --lost witness)");
    group(&mut seen).voters[2].refuses = true;
    expect(lose("beta", &seen), "accepted");
    expect(lose("beta witness", &seen), "witness is reachable");
    group(&mut seen).candidates[1].silent_ms = Some(100);
    expect(lose("beta", &seen), "beta is reachable");
    group(&mut seen).quorum = true;
    expect(lose("beta", &seen), "nothing to force");
    seen.voter = None;
    expect(lose("beta", &seen), "hotspare-arbiter does not answer");
    let (config, seen) = observe(THREE, "");
    expect(
        check_lost(&config, "gamma", &config.voters, &seen),
        "no voter would remain",
    );
}

#[test]
fn a_voter_that_waits_for_the_lost_nodes_counts_unless_it_has_lost_an_in_sync_set() {
    for (text, lost, joining, outcome) in [
        (PAIR, "beta", JoinStage::Returning, "accepted"),
        (THREE, "beta witness", JoinStage::Fresh, "accepted"),
        (VOLUME, "beta witness", JoinStage::Returning, "accepted"),
        (
            VOLUME,
            "beta witness",
            JoinStage::Fresh,
            "no record of which replicas",
        ),
    ] {
        let (config, mut seen) = observe(text, "");
        votes(&mut seen).state = VotingState::Joining {
            joining,
            waits_for: words(lost),
        };
        expect(check_lost(&config, "alpha", &words(lost), &seen), outcome);
    }
}

#[test]
fn a_survivor_that_the_others_wait_for_can_be_declared_lost_too() {
    for (waits_for, outcome) in [
        ("beta", "accepted"),
        ("beta witness", "witness is also unreachable"),
    ] {
        let (config, mut seen) = observe(VOLUME, "");
        votes(&mut seen).state = VotingState::Joining {
            joining: JoinStage::Returning,
            waits_for: words(waits_for),
        };
        expect(check_lost(&config, "alpha", &words("beta"), &seen), outcome);
    }
}

#[test]
fn the_quorum_of_another_group_does_not_keep_the_voters_waiting() {
    for (waits_for, outcome) in [("beta", "accepted"), ("witness", "web has quorum")] {
        let (config, mut seen) = observe(VOLUME, "");
        votes(&mut seen).state = VotingState::Joining {
            joining: JoinStage::Returning,
            waits_for: words(waits_for),
        };
        let voters = observe(VOLUME, "alpha witness").1.groups()[0]
            .voters
            .clone();
        let web = GroupStatus {
            name: "web".into(),
            quorum: true,
            voters,
            ..GroupStatus::default()
        };
        seen.lease.as_mut().unwrap().groups.push(web);
        expect(check_lost(&config, "alpha", &words("beta"), &seen), outcome);
    }
}

#[test]
fn replicated_data_needs_every_voter_that_is_not_declared_lost() {
    for (text, lost, outcome) in [
        (VOLUME, "gamma delta", "cannot continue without witness"),
        (VOLUME, "gamma delta witness", "accepted"),
        (THREE, "gamma delta", "accepted"),
    ] {
        let (mut config, mut seen) = observe(text, "alpha beta");
        group(&mut seen).paused = true;
        for name in words("gamma delta") {
            config.voters.push(name.clone());
            group(&mut seen).voters.push(VoterSummary {
                name,
                answering: false,
                silent_ms: None,
                refuses: false,
            });
        }
        expect(check_lost(&config, "alpha", &words(lost), &seen), outcome);
    }
}

#[test]
fn the_operator_chooses_among_several_remaining_replicas() {
    // The voter beta may have been away while the lost voters dropped its replica. gamma does not vote.
    let (mut config, mut seen) = observe(VOLUME, "beta");
    config.groups[0].candidates.push("gamma".into());
    let lose = |seen: &Observation| check_lost(&config, "beta", &words("alpha witness"), seen);
    expect(lose(&seen), "hotspare pause");
    group(&mut seen).paused = true;
    expect(lose(&seen), "accepted");
    votes(&mut seen).reports = vec![ReportedCandidate {
        node: "gamma".into(),
        ..Default::default()
    }];
    expect(lose(&seen), "hotspare pause");
    seen.lease = None;
    votes(&mut seen).reports[0].paused = true;
    expect(lose(&seen), "accepted");
    votes(&mut seen).reports.clear();
    expect(lose(&seen), "hotspare pause");
}

#[test]
fn a_witness_judges_by_its_reports_and_grants() {
    let (config, mut seen) = observe(THREE, "");
    seen.lease = None;
    let lose = |seen: &Observation| check_lost(&config, "witness", &words("beta"), seen);
    for (node, heard_ms, voters, outcome) in [
        ("beta", 100, "", "beta is reachable"),
        ("alpha", 100, "beta", "beta is reachable"),
        ("alpha", 100, "alpha witness", "nothing to force"),
        ("beta", 9000, "beta witness", "accepted"),
    ] {
        let report = ReportedCandidate {
            node: node.into(),
            heard_ms,
            voters: words(voters),
            ..Default::default()
        };
        votes(&mut seen).reports = vec![report];
        expect(lose(&seen), outcome);
    }
    votes(&mut seen).state = VotingState::Voting(VoterRecord {
        holder: Some("beta".into()),
        ..Default::default()
    });
    expect(lose(&seen), "beta is reachable");
}

/// Promotes alpha's replica while beta, which has these `reasons`, is alone in the in-sync set.
fn promote(seen: &mut Observation, reasons: Option<Vec<Reason>>) -> Result<(), Failure> {
    group(seen).quorum = true;
    group(seen).copies = words("beta");
    group(seen).candidates[1].reasons = reasons;
    check_promotion("alpha", &seen.groups()[0], "db.service", false, seen)
}

#[test]
fn a_stopped_replica_unit_is_known_by_its_name() {
    for (unit, outcome) in [("db.service", "accepted"), ("web.service", "not eligible")] {
        let (_, mut seen) = observe(THREE, "alpha beta");
        let reason = Reason::new(Cause::NotStandby, "it has stopped").with_unit(unit);
        expect(promote(&mut seen, Some(vec![reason])), outcome);
    }
}

#[test]
fn a_usable_in_sync_replica_is_not_discarded() {
    for (answering, reason, outcome) in [
        (
            "alpha beta",
            Some((Cause::Paused, "it is paused")),
            "not eligible: it is paused",
        ),
        (
            "alpha beta",
            Some((Cause::NotStandby, "there is no interface")),
            "not eligible",
        ),
        ("alpha beta", None, "does not report"),
        (
            "alpha beta",
            Some((Cause::Replica, "its replica is unusable")),
            "accepted",
        ),
        (
            "alpha witness",
            Some((Cause::Out, "an old report")),
            "accepted",
        ),
        ("alpha witness", None, "accepted"),
    ] {
        let (_, mut seen) = observe(THREE, answering);
        expect(
            promote(
                &mut seen,
                reason.map(|(cause, text)| vec![Reason::new(cause, text)]),
            ),
            outcome,
        );
    }
}

#[test]
fn a_manual_primary_can_drop_its_dead_standby_while_it_serves() {
    let manual = include_str!("../../../../../kdl-examples/manual-pair.kdl");
    for (text, answering, outcome) in [
        (manual, "alpha", "accepted"),
        (manual, "alpha beta", "nothing to force"),
        (PAIR, "alpha", "nothing to force"),
    ] {
        let (config, mut seen) = observe(text, answering);
        group(&mut seen).quorum = true;
        expect(check_lost(&config, "alpha", &words("beta"), &seen), outcome);
    }
}

#[test]
fn the_plan_says_what_becomes_of_the_data() {
    for (in_sync, outcome) in [
        ("alpha beta", "in sync on alpha. If"),
        ("beta", "its last in-sync replica is lost"),
        ("", "it is unknown"),
    ] {
        let (config, mut seen) = observe(VOLUME, "alpha");
        votes(&mut seen).state = VotingState::Voting(VoterRecord {
            copies: words(in_sync),
            ..Default::default()
        });
        let plan = crate::force::loss::of_nodes(&config, "alpha", &words("beta witness"), &seen);
        assert!(plan.contains(outcome), "{plan}");
    }
}
