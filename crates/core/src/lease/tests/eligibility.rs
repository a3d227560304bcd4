//! Tests of restricted candidates (H11) and of reclaiming the role during a pause (H12).

use super::fixture::*;
use crate::NodeSet;
use crate::eligibility::EligibilityImpact::{Ineligible, LastResort};
use crate::lease::{Event, GateOutcome, Input, PhaseName, ReplicaState, RequestOutcome};
use crate::takeover::VoteEvidence;
use crate::timetable::Timetable;
use crate::voter::{VolatileState, Voter};

#[test]
fn h11_restricted_standby_gets_no_handover_and_only_a_last_resort_takes_over() {
    for (effect, successor) in [(LastResort, Some(B)), (Ineligible, None)] {
        let mut cluster = VirtualCluster::led_by_a();
        cluster.input(B, Input::Restriction(Some(effect)));
        cluster.run(1500); // until the holder no longer expects it back
        assert_eq!(cluster.ask(A, Some(B)), [RequestOutcome::NotReady(B)]);
        assert_eq!(cluster.ask(B, None), [RequestOutcome::NotReady(B)]);
        cluster.leases.remove(&A);
        cluster.run(5000);
        assert_eq!(cluster.primary_node(), successor);
        cluster.input(B, Input::Restriction(None));
        cluster.run(500);
        assert_eq!(cluster.primary_node(), Some(B));
    }
}

#[test]
fn h11_eligible_candidate_wins_over_a_preferred_last_resort() {
    for (restricted, eligible) in [(B, C), (C, B)] {
        let mut cluster = VirtualCluster::new(&[A, B, C], &[A, B, C], |_| {});
        cluster.run(2000);
        cluster.input(restricted, Input::Restriction(Some(LastResort)));
        cluster.run(2000);
        assert_eq!(
            cluster.phase(restricted),
            PhaseName::Watching,
            "a parked bid could win"
        );
        cluster.leases.remove(&A);
        cluster.run(3000);
        assert_eq!(cluster.primary_node(), Some(eligible));
    }
}

#[test]
fn h11_restricted_primary_stays_until_another_node_is_eligible() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.run(3000);
    cluster.input(A, Input::Restriction(Some(Ineligible)));
    cluster.run(200);
    cluster.input(B, Input::Restriction(Some(Ineligible)));
    cluster.run(10_000);
    assert_eq!(cluster.primary_node(), Some(A));
    cluster.input(B, Input::Restriction(None));
    cluster.run(4000);
    assert_eq!(cluster.primary_node(), Some(B));
}

fn replicated() -> VirtualCluster {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| {
        config.data = Some(ReplicaState {
            is_initial: config.me == A,
            promotable: true,
        })
    });
    cluster.run(2000);
    cluster.input(A, Input::InSync(NodeSet::from_nodes([A, B]).unwrap()));
    cluster.run(1000);
    assert!(cluster.status(A).peers[0].ready);
    cluster
}

#[test]
fn d5_switchover_to_a_just_dropped_replica_is_refused_without_stopping() {
    for asked_on in [A, B] {
        let mut cluster = replicated();
        cluster.input(A, Input::InSync(NodeSet::only(A)));
        assert_eq!(
            cluster.ask(asked_on, Some(B)),
            [RequestOutcome::NotReady(B)]
        );
        assert_eq!(
            cluster.when(A, |event| matches!(event, Event::Yielding { .. })),
            None
        );
    }
}

#[test]
fn d5_dropped_standby_learns_it_despite_its_parked_bid() {
    let mut cluster = replicated();
    cluster.input(A, Input::InSync(NodeSet::only(A)));
    cluster.run(400);
    assert!(!cluster.status(B).data.unwrap().counts);
}

#[test]
fn d5_primary_learns_of_a_resynced_standby_as_soon_as_the_standby_does() {
    for delay in (0..400).step_by(25) {
        let mut cluster = replicated();
        cluster.input(A, Input::InSync(NodeSet::only(A)));
        cluster.run(1000 + delay);
        cluster.input(A, Input::InSync(NodeSet::from_nodes([A, B]).unwrap()));
        for _ in 0..600 {
            cluster.run(1);
            assert_eq!(
                cluster.status(A).peers[0].ready,
                cluster.status(B).data.unwrap().counts,
                "after {delay} ms"
            );
        }
        assert!(cluster.status(A).peers[0].ready);
    }
}

#[test]
fn switchover_fails_promptly_if_the_target_drops_out_during_the_stop() {
    for asked_on in [A, B] {
        let mut cluster = VirtualCluster::led_by_a();
        cluster.gates = false;
        assert_eq!(cluster.ask(asked_on, Some(B)), []);
        cluster.input(B, Input::Restriction(Some(Ineligible)));
        cluster.stop(A, GateOutcome::Stopped);
        cluster.run(1000);
        assert_eq!(cluster.primary_node(), Some(A));
        assert_eq!(
            cluster.last_answer().unwrap().2,
            RequestOutcome::NotReady(B)
        );
    }
}

#[test]
fn a_node_that_leaves_learns_promptly_that_its_successor_has_fallen_behind() {
    let mut cluster = replicated();
    cluster.gates = false;
    cluster.input(A, Input::Restriction(Some(Ineligible)));
    cluster.input(A, Input::FlushRequired(true));
    assert_eq!(cluster.ask(A, Some(B)), []);
    cluster.input(A, Input::Flushed(true));
    cluster.input(A, Input::InSync(NodeSet::only(A)));
    cluster.run(3000);
    assert!(!cluster.status(B).data.unwrap().counts);
    cluster.stop(A, GateOutcome::Stopped);
    cluster.run(500);
    let answer = cluster.last_answer().map(|it| it.2);
    assert_eq!(answer, Some(RequestOutcome::NotReady(B)));
}

#[test]
fn switchover_outlasts_a_slow_stop() {
    for asked_on in [A, B, C] {
        let mut cluster = VirtualCluster::new(&[A, B, C], &[A, B, C], |_| {});
        cluster.run(2000);
        cluster.gates = false;
        cluster.ask(asked_on, Some(B));
        cluster.run(200_000);
        cluster.input(B, Input::Standby(false));
        cluster.input(B, Input::Standby(true));
        assert_eq!(cluster.last_answer(), None);
        cluster.stop(A, GateOutcome::Stopped);
        cluster.run(1000);
        assert!(matches!(
            cluster.last_answer().unwrap().2,
            RequestOutcome::Held(_) | RequestOutcome::HandedTo(B)
        ));
    }
}

fn expired_while_paused() -> VirtualCluster {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.input(A, Input::Pause(true));
    cluster.partitioned.insert(A);
    cluster.run(3000);
    cluster.stop(A, GateOutcome::Expired);
    assert_eq!(cluster.primary_node(), None);
    cluster
}

#[test]
fn h12_paused_primary_reclaims_an_expired_lease_but_not_a_stopped_role() {
    let mut cluster = expired_while_paused();
    cluster.partitioned.clear();
    cluster.run(1000);
    assert_eq!(cluster.primary_node(), Some(A));
    cluster.stop(A, GateOutcome::Stopped);
    cluster.run(20_000);
    assert_eq!(cluster.primary_node(), None);
}

#[test]
fn h12_nothing_is_reclaimed_after_another_node_was_primary() {
    let mut cluster = expired_while_paused();
    cluster.ask(B, None);
    cluster.run(1000);
    assert_eq!(cluster.primary_node(), Some(B));
    cluster.stop(B, GateOutcome::Stopped);
    cluster.partitioned.clear();
    cluster.run(20_000);
    assert_eq!(cluster.primary_node(), None);
}

#[test]
fn a_voter_that_does_not_list_a_standby_is_not_its_vote() {
    let mut cluster = VirtualCluster::new(&[A, B, C], &[A, B, C], |_| {});
    cluster.run(2000);
    let written = VoteEvidence::Written { ms: 1 };
    for (candidates, expected) in [(vec![A], VoteEvidence::Refuses), (vec![A, B, C], written)] {
        let voter = cluster.voters.get_mut(&VOTERS[2]).unwrap();
        *voter = Voter::new(
            candidates,
            Timetable::new(LEASE),
            *voter.register(),
            *voter.memory(),
            None,
        );
        cluster.run(3000);
        // B parks a bid, and C only polls.
        for node in [B, C] {
            let votes: Vec<_> = cluster
                .status(node)
                .voters
                .iter()
                .map(|it| VoteEvidence::of(it, Some(written)))
                .collect();
            assert_eq!(votes, [written, written, expected], "{node:?}");
        }
        assert_eq!(cluster.primary_node(), Some(A));
    }
}

#[test]
fn a_voter_that_does_not_list_the_new_primary_is_not_taken_for_a_rebooted_one() {
    let mut cluster = VirtualCluster::led_by_a();
    let voter = cluster.voters.get_mut(&VOTERS[2]).unwrap();
    *voter = Voter::new(
        vec![A],
        Timetable::new(LEASE),
        *voter.register(),
        *voter.memory(),
        None,
    );
    cluster.ask(A, Some(B));
    cluster.run(10_000);
    assert_eq!(cluster.primary_node(), Some(B));
    let written = VoteEvidence::Written { ms: 1 };
    let votes: Vec<_> = cluster
        .status(B)
        .voters
        .iter()
        .map(|it| VoteEvidence::of(it, Some(written)))
        .collect();
    assert_eq!(
        votes,
        [
            written,
            written,
            VoteEvidence::NotRenewing { refuses: true }
        ]
    );
}

#[test]
fn v2_a_rebooted_voter_counts_only_once_it_renews_the_lease() {
    let table = Timetable::new(LEASE);
    let written = VoteEvidence::Written { ms: 1 };
    let votes = |cluster: &VirtualCluster| -> Vec<VoteEvidence> {
        cluster
            .status(B)
            .voters
            .iter()
            .map(|it| VoteEvidence::of(it, Some(written)))
            .collect()
    };
    for (wait, vote, primary) in [
        (600, VoteEvidence::NotRenewing { refuses: false }, None),
        (2500, written, Some(B)),
    ] {
        let mut cluster = VirtualCluster::led_by_a();
        cluster.leases.remove(&A);
        cluster.partitioned.insert(VOTERS[0]);
        cluster.run(5000);
        assert_eq!(
            votes(&cluster),
            [VoteEvidence::Unreachable, written, written]
        );

        // A longer lease in the register makes the quarantine outlast B's current lease.
        let quarantine = Some(cluster.now.plus(Timetable::new(LEASE * 3 / 2).quarantine()));
        let voter = cluster.voters.get_mut(&VOTERS[0]).unwrap();
        *voter = Voter::new(
            vec![A, B],
            table,
            *voter.register(),
            VolatileState::default(),
            quarantine,
        );
        cluster.partitioned.clear();
        cluster.run(wait);
        assert_eq!(votes(&cluster), [vote, written, written]);

        cluster.partitioned.insert(VOTERS[2]);
        cluster.run(1000);
        assert_eq!(cluster.primary_node(), primary);
    }
}

#[test]
fn all_voters_count_at_once_after_a_switchover() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.ask(A, Some(B));
    cluster.run(100);
    assert_eq!(cluster.primary_node(), Some(B));
    for node in [A, B] {
        assert!(
            cluster
                .status(node)
                .voters
                .iter()
                .all(|voter| !voter.withholds_lease),
            "{node:?}"
        );
    }
}
