//! H15, H16: suspending a term and resuming it.

use super::fixture::*;
use crate::Epoch;
use crate::lease::{GateOutcome, Input, Lease, PhaseName};
use crate::message::ToVoter;

fn suspendable() -> VirtualCluster {
    let mut cluster = VirtualCluster::led_by_a();
    for lease in cluster.leases.values_mut() {
        *lease = lease.clone().with_suspension(true);
    }
    cluster.input(A, Input::Suspendable(true));
    assert!(cluster.published(A).unwrap().may_suspend);
    cluster
}

fn after_blackout(ms: u64) -> VirtualCluster {
    let mut cluster = suspendable();
    cluster.partitioned.extend([A, B]);
    cluster.run(ms);
    assert!(cluster.leases[&A].is_suspended());
    cluster
}

fn assert_resumed(cluster: &VirtualCluster) {
    let term = cluster.published(A).unwrap();
    assert!(term.held && !cluster.now.any_past(term.halt_at()));
    assert_eq!(term.value.epoch, Epoch(1));
    assert_eq!(cluster.acquired(B), None);
}

#[test]
fn h16_the_term_resumes_although_the_standby_returns_first() {
    for (outage, lead) in [(1300, 500), (3000, 2500), (120_000, 9000)] {
        let mut cluster = after_blackout(outage);
        cluster.partitioned.remove(&B);
        cluster.run(lead);
        cluster.partitioned.clear();
        cluster.run(15_000);
        assert_resumed(&cluster);
    }
}

#[test]
fn h16_one_voters_grant_does_not_end_the_head_start() {
    let mut cluster = after_blackout(1300);
    let term = cluster.published(A).unwrap().value;
    let renewal = ToVoter::Renew {
        epoch: term.epoch,
        incarnation: term.incarnation,
        round: 0,
    };
    cluster
        .voters
        .get_mut(&VOTERS[0])
        .unwrap()
        .handle(cluster.now, A, renewal);
    cluster.partitioned.remove(&B);
    cluster.run(500);
    cluster.partitioned.clear();
    cluster.run(5000);
    assert_resumed(&cluster);
}

#[test]
fn h16_the_standby_takes_over_after_the_head_start() {
    let mut cluster = after_blackout(120_000);
    cluster.partitioned.remove(&B);
    cluster.run(10_500);
    assert!(cluster.acquired(B).is_some());

    cluster.drop_peer_messages = true;
    cluster.partitioned.clear();
    cluster.run(150);
    assert!(!cluster.published(A).unwrap().held, "the voters tell A");
}

#[test]
fn a_failover_takes_no_longer() {
    let [plain, suspended] = [VirtualCluster::led_by_a(), suspendable()].map(|mut cluster| {
        cluster.partitioned.insert(A);
        cluster.run(3000);
        cluster.acquired(B).unwrap()
    });
    assert_eq!(plain, suspended);
}

#[test]
fn h15_a_holder_that_hears_no_voter_stops_renewing() {
    let mut cluster = after_blackout(1000);
    let grants = |it: &ToVoter| *it != ToVoter::Read;
    let before = cluster.sent(A, grants);
    cluster.run(5000);
    assert_eq!(cluster.sent(A, grants), before);
}

#[test]
fn h15_a_suspension_ends_at_its_limit_or_with_a_stop() {
    let ends: [fn(&mut VirtualCluster); 4] = [
        |cluster| cluster.run(299_000),
        |cluster| cluster.input(A, Input::Suspendable(false)),
        |cluster| cluster.input(A, Input::Standby(true)),
        |cluster| cluster.stop(A, GateOutcome::Died),
    ];
    for end in ends {
        let mut cluster = after_blackout(2000);
        end(&mut cluster);
        assert!(!cluster.published(A).unwrap().held);
        assert_ne!(cluster.phase(A), PhaseName::HandingOver);
    }
}

#[test]
fn a_failure_during_a_suspension_moves_nothing() {
    let mut cluster = after_blackout(20_000);
    cluster.input(A, Input::GiveUp);
    cluster.partitioned.clear();
    cluster.run(2000);
    assert_resumed(&cluster);
}

#[test]
fn h15_a_restarted_client_stays_suspended_unless_the_quorum_was_overridden() {
    let cluster = after_blackout(5000);
    let term = cluster.published(A).unwrap();
    for (floor, phase) in [(0, PhaseName::Held), (1 << 32, PhaseName::Lost)] {
        let mut config = config(A, &[A, B]);
        config.epoch_floor = Epoch(floor);
        let mut lease = Lease::new(config, cluster.now, term.value.incarnation.boot, 9)
            .with_suspension(true)
            .readopt(term, false);
        lease.handle(cluster.now, Input::Tick);
        assert_eq!(lease.phase(), phase);
    }
}
