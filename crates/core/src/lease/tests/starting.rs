//! Who takes a free lease, and when (H0, H7).

use super::fixture::*;
use crate::lease::{Event, Input, Lease, PhaseName};
use crate::message::{FromVoter, LiveLease, Pause, PeerMessage, Refusal, ToVoter};
use crate::{Ballot, Epoch, Incarnation, LeaseRecord};
use std::time::Duration;

#[test]
fn the_preferred_candidate_takes_it_at_once_and_the_other_parks_behind_it() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |_| {});
    cluster.run(300);
    assert_eq!(
        (cluster.acquired(A), cluster.phase(B)),
        (Some(0), PhaseName::Bidding)
    );
    assert_eq!(
        cluster.status(A).lease_term.map(|value| value.epoch),
        Some(Epoch(1))
    );
    assert_eq!(cluster.status(B).live.map(|live| live.holder), Some(A));
}

#[test]
fn waits_boot_grace_for_unseen_preferred_candidate() {
    let mut cluster = VirtualCluster::new(&[A, B], &[B], |config| {
        config.boot_grace = Duration::from_millis(5050)
    });
    cluster.run(5040);
    assert_eq!(cluster.primary_node(), None);
    cluster.run(20);
    assert_eq!(
        cluster.acquired(B),
        Some(5050),
        "its timer, and not the next reading"
    );
}

#[test]
fn cold_start_allows_preferred_candidate_a_second_bid() {
    let mut cluster = VirtualCluster::new(&[A, B], &[B], |_| {});
    let hello = PeerMessage::Hello {
        ready: Some(Incarnation::default()),
        holding: None,
        yielding: None,
        pause: Pause::default(),
        sent: Default::default(),
    };
    while cluster.primary_node().is_none() && cluster.ms() < 4000 {
        cluster.input(
            B,
            Input::Peer {
                from: A,
                message: hello.clone(),
            },
        );
        cluster.run(50);
    }
    let lease = LEASE.as_millis() as u64;
    assert!(
        (lease..lease + 200).contains(&cluster.acquired(B).unwrap()),
        "{:?}",
        cluster.acquired(B)
    );
}

#[test]
fn waits_quarter_lease_per_ready_preferred_candidate() {
    let mut cluster = VirtualCluster::new(&[A, B, C], &[B, C], |config| {
        if config.me == B {
            config.boot_grace = Duration::ZERO;
        }
    });
    cluster.input(C, Input::Standby(false));
    cluster.run(500);
    // Two preferred candidates report that they are ready, but do not bid.
    let hello = PeerMessage::Hello {
        ready: Some(Incarnation::default()),
        holding: None,
        yielding: None,
        pause: Pause::default(),
        sent: Default::default(),
    };
    let mut last_renewal = 0;
    for n in 0..100 {
        for from in [A, B] {
            cluster.input(
                C,
                Input::Peer {
                    from,
                    message: hello.clone(),
                },
            );
        }
        cluster.input(C, Input::Standby(true));
        cluster.run(50);
        if n == 50 {
            assert_eq!(cluster.primary_node(), Some(B));
            cluster.partitioned.insert(B);
            last_renewal = *cluster
                .sent(B, |message| matches!(message, ToVoter::Renew { .. }))
                .last()
                .unwrap();
        }
    }
    let waited = cluster.acquired(C).unwrap() - (last_renewal + 1200);
    assert!(
        (600..=850).contains(&waited),
        "{waited} ms after the end, of which it noticed at most 200 ms later"
    );
}

#[test]
fn of_two_only_the_first_in_line_parks() {
    let mut cluster = VirtualCluster::new(&[A, B, C], &[A, B, C], |_| {});
    cluster.run(1000);
    assert_eq!(
        [A, B, C].map(|node| cluster.phase(node)),
        [PhaseName::Held, PhaseName::Bidding, PhaseName::Watching]
    );
}

#[test]
fn bidding_needs_standby_or_waiting_gate() {
    let mut cluster = VirtualCluster::new(&[A], &[A], |_| {});
    cluster.run(100);
    cluster.gates = false;
    cluster.stop(A, crate::lease::GateOutcome::Stopped);
    cluster.input(A, Input::Standby(false));
    cluster.run(10_000);
    assert_eq!(cluster.phase(A), PhaseName::Watching);
    cluster.partitioned.extend(VOTERS);
    cluster.run(2000);
    cluster.input(A, Input::GateWaiting(true));
    cluster.ask(A, None);
    cluster.run(2000);
    cluster.partitioned.clear();
    cluster.run(2000);
    assert_eq!(
        cluster.phase(A),
        PhaseName::Watching,
        "that gate was refused for lack of quorum"
    );
    cluster.input(A, Input::GateWaiting(true));
    cluster.run(10);
    assert_eq!(cluster.phase(A), PhaseName::Held);
}

#[test]
fn epochs_begin_above_the_floor() {
    let mut cluster = VirtualCluster::new(&[A], &[A], |config| config.epoch_floor = Epoch(1 << 32));
    cluster.run(10);
    assert_eq!(cluster.status(A).epoch, Epoch((1 << 32) + 1));
}

#[test]
fn lock_is_acquired_only_on_request() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| config.automatic = false);
    cluster.run(20_000);
    assert_eq!(cluster.primary_node(), None);
    let reads = cluster.sent(A, |message| *message == ToVoter::Read);
    assert_eq!(reads[10] - reads[9], 400, "a third of the lease");
    cluster.ask(B, None);
    cluster.run(10);
    assert_eq!(cluster.primary_node(), Some(B));
    assert!(cluster.status(B).role_up, "a script needs nothing more");
}

#[test]
fn the_lease_moves_as_soon_as_the_voters_may_let_it() {
    let mut cluster = VirtualCluster::led_by_a();
    let last_renewal = *cluster
        .sent(A, |message| matches!(message, ToVoter::Renew { .. }))
        .last()
        .unwrap();
    cluster.partitioned.insert(A);
    cluster.run(3000);
    assert_eq!(cluster.acquired(B), Some(last_renewal + 1200));
    assert_eq!(
        cluster
            .status(B)
            .lease_term
            .map(|LeaseRecord { epoch, .. }| epoch),
        Some(Epoch(2))
    );
    assert!(
        cluster
            .reported(A)
            .iter()
            .any(|event| matches!(event, Event::Lost { .. }))
    );
}

#[test]
fn a_bid_that_is_outbid_comes_back_after_a_random_while() {
    let mut cluster = VirtualCluster::new(&[A], &[A], |_| {});
    cluster.run(10);
    let high = crate::Ballot {
        counter: 100,
        node: A,
        nonce: 0,
    };
    cluster.stop(A, crate::lease::GateOutcome::Stopped);
    cluster.run(2900); // it released the lease itself, so it backs off for the hold-down
    for voter in cluster.voters.values_mut() {
        voter.handle(
            cluster.now,
            A,
            ToVoter::Prepare {
                ballot: high,
                park: false,
                fenced: None,
            },
        );
    }
    cluster.run(400);
    let lost = cluster
        .reported(A)
        .into_iter()
        .find_map(|event| match event {
            Event::BidLost { wait } => Some(wait),
            _ => None,
        });
    if let Some(wait) = lost {
        assert!((LEASE / 40..=LEASE / 5).contains(&wait), "{wait:?}");
    }
    assert_eq!(
        cluster.primary_node(),
        Some(A),
        "the next ballot is above what was seen"
    );
}

#[test]
fn an_acknowledgement_of_another_ballot_makes_no_holder() {
    let now = at(1000);
    let mut lease = Lease::new(config(A, &[A]), now, 1, 1);
    lease.handle(now, Input::Standby(true));
    let free = FromVoter::State {
        promised: Ballot::default(),
        accepted: None,
        live: None,
        peer_voter: None,
    };
    for from in VOTERS {
        lease.handle(
            now,
            Input::Voter {
                from,
                message: free,
            },
        );
    }
    let ballot = Ballot {
        counter: 1,
        node: A,
        nonce: 0,
    };
    for from in VOTERS {
        lease.handle(
            now,
            Input::Voter {
                from,
                message: FromVoter::Promise {
                    ballot,
                    accepted: None,
                    credit: false,
                },
            },
        );
        lease.handle(
            now,
            Input::Voter {
                from,
                message: FromVoter::Accepted {
                    ballot,
                    lease: LEASE,
                    credit: false,
                },
            },
        );
    }
    assert_eq!(
        lease.status().phase,
        PhaseName::Bidding,
        "its own ballot has a nonce"
    );
}

#[test]
fn parked_bidder_knows_the_epoch() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.leases.remove(&B);
    cluster
        .leases
        .insert(B, Lease::new(config(B, &[A, B]), cluster.now, 5, 5));
    let live = cluster.voters[&VOTERS[0]].live(cluster.now);
    for from in VOTERS {
        let ballot = Ballot {
            counter: 1,
            node: B,
            nonce: 5,
        };
        let message = FromVoter::Refused {
            ballot,
            promised: ballot,
            why: Refusal::Parked,
            live,
        };
        cluster.local_input(B, Input::Voter { from, message });
    }
    assert_eq!(cluster.status(B).epoch, cluster.status(A).epoch);
}

#[test]
fn no_bid_is_parked_in_the_way_of_a_proposal_that_one_voter_has_accepted_so_far() {
    let mut cluster = VirtualCluster::new(&[A, B], &[B], |_| {});
    cluster.run(100);
    let (ready, pause) = (Some(Incarnation::default()), Pause::default());
    let message = PeerMessage::Hello {
        ready,
        holding: None,
        yielding: None,
        pause,
        sent: Default::default(),
    };
    cluster.input(B, Input::Peer { from: A, message });
    let live = Some(LiveLease {
        holder: A,
        epoch: Epoch(1),
        left: LEASE,
    });
    let message = FromVoter::State {
        promised: Ballot::default(),
        accepted: None,
        live,
        peer_voter: None,
    };
    cluster.input(
        B,
        Input::Voter {
            from: VOTERS[0],
            message,
        },
    );
    assert_eq!(
        cluster.phase(B),
        PhaseName::Watching,
        "the two others would promise, and refuse the preferred one"
    );
    cluster.partitioned.insert(B);
    cluster.input(
        B,
        Input::Voter {
            from: VOTERS[1],
            message,
        },
    );
    assert_eq!(cluster.phase(B), PhaseName::Bidding);
}

#[test]
fn a_parked_bidder_reads_the_voters_while_one_does_not_answer_its_bid() {
    let mut cluster = VirtualCluster::led_by_a();
    let reads_in_a_second = |cluster: &mut VirtualCluster| {
        let count = |it: &VirtualCluster| it.sent(B, |message| *message == ToVoter::Read).len();
        let before = count(cluster);
        cluster.run(1000);
        count(cluster) - before
    };
    assert_eq!(reads_in_a_second(&mut cluster), 0);
    cluster.partitioned.insert(VOTERS[0]);
    assert!(reads_in_a_second(&mut cluster) >= 4);
}
