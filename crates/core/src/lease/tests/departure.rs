//! Voters that shut down (S1 to S4).

use super::fixture::*;
use super::pin::{THREE, WITNESS, has_fenced, settings, start};
use crate::NodeId;
use crate::lease::{Input, Lease, PhaseName};
use crate::message::Leave::{self, Now, Soon};
use std::collections::BTreeSet;

fn healthy() -> VirtualCluster {
    start(THREE, true)
}

fn holder(cluster: &mut VirtualCluster) -> &mut Lease {
    cluster.leases.get_mut(&A).unwrap()
}

fn is_pinned(cluster: &VirtualCluster) -> bool {
    cluster.leases[&A].pin_status().promised_to.is_some()
}

/// Repeats the requests for `ms` milliseconds, and returns the voters that were dismissed.
fn ask(cluster: &mut VirtualCluster, requests: &[(NodeId, Leave)], ms: u64) -> BTreeSet<NodeId> {
    let mut dismissed = BTreeSet::new();
    for _ in 0..ms / 100 {
        cluster.run(100);
        for &(voter, leave) in requests {
            cluster.input(A, Input::VoterLeaving { voter, leave });
        }
        while let Some((voter, _)) = holder(cluster).next_dismissal() {
            dismissed.insert(voter);
        }
    }
    dismissed
}

#[test]
fn s1_a_spare_voter_leaves_at_once_and_nothing_is_pinned() {
    let mut cluster = healthy();
    for leave in [Soon, Now] {
        assert_eq!(ask(&mut cluster, &[(B, leave)], 100), [B].into());
        ask(&mut cluster, &[(B, leave)], 8000);
        assert!(!is_pinned(&cluster));
    }
}

#[test]
fn s1_a_holder_that_shuts_down_keeps_the_voters_that_can_wait() {
    let mut cluster = healthy();
    let all = [(A, Soon), (B, Soon), (WITNESS, Now)];
    assert_eq!(ask(&mut cluster, &all, 60_000), [WITNESS].into());
    assert!(!is_pinned(&cluster));

    cluster.partitioned.insert(WITNESS);
    assert_eq!(ask(&mut cluster, &[(A, Soon), (B, Now)], 500), [B].into());
    assert!(is_pinned(&cluster));
}

#[test]
fn s2_the_last_voter_leaves_a_pin_that_ends_when_any_voter_returns() {
    for (first, last) in [(B, WITNESS), (WITNESS, B)] {
        for returning in [first, last] {
            let mut cluster = healthy();
            let epoch = cluster.status(A).epoch;
            cluster.partitioned.insert(first);
            assert_eq!(ask(&mut cluster, &[(last, Now)], 200), [].into());
            assert_eq!(ask(&mut cluster, &[(last, Now)], 300), [last].into());
            cluster.partitioned.insert(last);
            cluster.run(60_000);
            assert!(holder(&mut cluster).pin_status().effective);

            cluster.partitioned.remove(&returning);
            cluster.run(5000);
            assert!(!is_pinned(&cluster));
            assert_eq!(
                (cluster.phase(A), cluster.status(A).epoch),
                (PhaseName::Held, epoch)
            );
        }
    }
}

#[test]
fn s3_a_candidate_that_has_missed_the_pin_neither_fences_nor_takes_over() {
    let mut cluster = healthy();
    cluster.partitioned.insert(B);
    ask(&mut cluster, &[(WITNESS, Now)], 500);

    cluster.partitioned = [A].into();
    cluster.commands.clear();
    cluster
        .leases
        .insert(B, Lease::new(settings(B, THREE), cluster.now, 9, 9));
    cluster.input(B, Input::Standby(true));
    cluster.run(60_000);
    assert_eq!(cluster.leases[&B].pin_status().promised_to, Some(A));
    assert!(!has_fenced(&cluster));
    assert_eq!(
        (cluster.phase(A), cluster.acquired(B)),
        (PhaseName::Held, None)
    );
}

#[test]
fn s4_a_holder_that_cannot_be_pinned_stops_while_it_has_the_lease() {
    for can_be_pinned in [true, false] {
        let mut cluster = healthy();
        let voters_are_changing = !can_be_pinned;
        let lease = cluster.leases.remove(&A).unwrap();
        cluster
            .leases
            .insert(A, lease.with_pin(Default::default(), voters_are_changing));
        cluster.partitioned.insert(B);
        ask(&mut cluster, &[(WITNESS, Soon)], 9000);
        assert_eq!(cluster.phase(A), PhaseName::Held);
        ask(&mut cluster, &[(WITNESS, Soon)], 2000);
        assert_eq!(cluster.phase(A) == PhaseName::Held, can_be_pinned);
    }
}
