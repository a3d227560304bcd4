//! Tests that the advice after the loss of the last in-sync replica loses no more than it must, and says what it loses.

use super::*;

fn names(nodes: &[&str]) -> Vec<String> {
    nodes.iter().map(|name| (*name).to_owned()).collect()
}

/// Returns beta's view after alpha has died with the only in-sync replica. The local voter has missed that beta left
/// the in-sync set.
fn outage() -> Snapshot {
    let mut s = cluster(VOLUME);
    group(&mut s).state = VotingState::Voting(VoterRecord {
        copies: names(&["alpha", "beta"]),
        ..VoterRecord::default()
    });
    local_group(&mut s).copies = names(&["alpha"]);
    report(&mut s, 0).heard_ms = 9000;
    report(&mut s, 1).condition = Condition::Unready;
    let outdated = Reason::new(
        Cause::Replica,
        "its replica is not in sync (it lacks the latest writes)",
    );
    reports(&mut s, 1, outdated.with_subcause(Subcause::OutOfSync));
    s
}

fn add_third_replica(s: &mut Snapshot) {
    s.config.groups[0].candidates.push("witness".into());
}

/// The change to the outage, text that the screen must contain, and text that it must not contain.
type Case = (
    fn(&mut Snapshot),
    &'static [&'static str],
    &'static [&'static str],
);

const CASES: &[Case] = &[
    (
        |_| {},
        &[
            "only on alpha\n",
            "replica'`; all writes that have not reached beta are lost",
        ],
        &["replaced by a copy", "--force"],
    ),
    (
        add_third_replica,
        &["which of beta and witness has the newest data"],
        &["on beta, run", "asynchronous"],
    ),
    (
        |s| {
            add_third_replica(s);
            s.config.groups[0].volumes[0]
                .asynchronous
                .nodes
                .extend(names(&["witness"]));
        },
        &[
            "`hotspare volume status data`",
            "witness is asynchronous and usually the newest",
        ],
        &["left the in-sync set"],
    ),
    (
        |s| {
            add_third_replica(s);
            s.leased.as_mut().unwrap().groups.clear();
        },
        &[
            "bring back alpha and witness",
            "gone for good: on beta, run `hotspare status`",
        ],
        &["hotspare force", "only on"],
    ),
    (
        |s| local_group(s).copies = names(&["alpha", "beta"]),
        &["bring back alpha"],
        &["hotspare force", "only on"],
    ),
    (
        |_| {},
        &["run `hotspare force --volume data"],
        &["hotspare push", "config sync", "deploy"],
    ),
];

#[test]
fn advice_follows_the_in_sync_set_of_a_majority() {
    for (change, present, absent) in CASES {
        let mut snapshot = outage();
        change(&mut snapshot);
        let text = render_all(&snapshot);
        assert_eq!(
            assess(&snapshot).groups[0].findings[0].cause,
            DiagnosisKind::NoCurrentData,
            "{text}"
        );
        present
            .iter()
            .for_each(|words| assert!(text.contains(words), "{words}\n{text}"));
        absent
            .iter()
            .for_each(|words| assert!(!text.contains(words), "{words}\n{text}"));
    }
}

#[test]
fn advice_for_a_fence_pair_needs_no_pause() {
    let mut snapshot = outage();
    assert!(!render_all(&snapshot).contains("pause the cluster"));
    let pair = cluster(include_str!("../../../../kdl-examples/two-nodes.kdl")).config;
    (snapshot.config.nodes, snapshot.config.voters) = (pair.nodes, pair.voters);
    let text = render_all(&snapshot);
    assert!(!text.contains("pause the cluster"), "{text}");
}

#[test]
fn a_replica_is_chosen_before_the_pause_of_an_override_ends() {
    for (epoch, is_undecided) in [(7, true), ((1 << 32) + 1, false)] {
        let mut s = cluster(VOLUME);
        s.config.forced = Some(QuorumOverride::next(None, &names(&["witness"]), "fire"));
        let record = VoterRecord {
            epoch,
            copies: names(&["alpha", "beta"]),
            ..VoterRecord::default()
        };
        group(&mut s).state = VotingState::Voting(record);
        // Another group runs, and its advice would end the pause too.
        let web = hotspare_config::Group {
            name: "web".into(),
            id: hotspare_core::GroupId::from_name("web"),
            ..healthy().config.groups[0].clone()
        };
        s.config.groups.push(web);
        report(&mut s, 0).paused = true;
        let running = VoterGroup {
            name: "web".into(),
            ..group(&mut s).clone()
        };
        s.arbiter.as_mut().unwrap()[0].groups.push(running);
        report(&mut s, 0).condition = Condition::Unready;
        report(&mut s, 1).condition = Condition::Unready;
        let verdict = assess(&s);
        for (assessment, cause) in verdict
            .groups
            .iter()
            .zip([DiagnosisKind::NoPrimary, DiagnosisKind::Paused])
        {
            let finding = assessment
                .findings
                .iter()
                .find(|finding| finding.cause == cause)
                .unwrap();
            let actions = crate::action::join(&finding.actions, "\n");
            assert_eq!(
                actions.contains("hotspare resume"),
                !is_undecided,
                "{actions}"
            );
            assert_eq!(
                actions.contains("which of alpha and beta has the newest"),
                is_undecided,
                "{actions}"
            );
        }
    }
}

#[test]
fn a_replica_that_a_backup_holds_is_neither_forced_nor_erased() {
    let mut s = outage();
    s.config.forced = Some(QuorumOverride::next(None, &[], "an earlier restore"));
    local_group(&mut s).copies = names(&["alpha", "beta"]);
    reason(&mut s, 1, Cause::Replica, "its replica is not running");
    assert!(render_all(&s).contains("replaced by a copy"));

    let backup = Reason::new(Cause::ResourceInUse, "a backup of volume data is running");
    report(&mut s, 1).reasons.as_mut().unwrap().push(backup);
    let text = render_all(&s);
    assert!(!text.contains("force --volume"), "{text}");
    assert!(!text.contains("erase and rebuild"), "{text}");
}

#[test]
fn waiting_covers_every_reachable_synchronous_replica() {
    let awaited = |s: &Snapshot| {
        let result = crate::settled::ensure_replicas_are_in_sync(s);
        result.err().map(|it| it.to_string())
    };
    let mut s = cluster(VOLUME);
    local_group(&mut s).copies = names(&["alpha", "beta"]);
    add_third_replica(&mut s);
    assert_eq!(awaited(&s), None, "a dead node blocks nothing");

    let mut third = report(&mut s, 1).clone();
    (third.node, third.condition) = ("witness".into(), Condition::Unready);
    group(&mut s).reports.push(third);
    assert_eq!(assess(&s).grade(), Protection::Protected);
    assert!(awaited(&s).unwrap().contains("on witness is not in sync"));

    s.config.groups[0].volumes[0].asynchronous.nodes = names(&["witness"]);
    assert_eq!(awaited(&s), None);
}
