//! What a restarted lease client does with the term that it finds (H13, G3).

use super::fixture::{A, B, LEASE, START, VirtualCluster, at, config};
use crate::lease::{
    Command, GateOutcome, GuardAbsence, GuardEvidence, Input, Lease, LeaseConfig, LeaseTerm,
    PhaseName,
};
use crate::message::{Pause, PeerMessage, SendTime, ToVoter};

const RESTART: u64 = START + 2100;

fn term() -> LeaseTerm {
    VirtualCluster::led_by_a().published(A).unwrap()
}

fn resume(automatic: bool, ms: u64, evidence: GuardEvidence) -> Lease {
    Lease::new(
        LeaseConfig {
            automatic,
            ..config(A, &[A, B])
        },
        at(ms),
        A.0,
        99,
    )
    .resume(Some(term()), evidence)
}

fn releases(lease: &mut Lease, ms: u64, input: Input) -> bool {
    let commands = lease.handle(at(ms), input);
    commands.iter().any(|command| {
        matches!(
            command,
            Command::ToVoter {
                message: ToVoter::Release { .. },
                ..
            }
        )
    })
}

#[test]
fn a_missing_claim_file_is_no_stop_proof_for_a_lock() {
    let released =
        |automatic, ms, evidence| releases(&mut resume(automatic, ms, evidence), ms, Input::Tick);
    let nothing = GuardEvidence::default();
    assert!(released(true, RESTART, nothing), "no gate has started");
    assert!(!released(false, RESTART, nothing));
    assert!(
        released(false, RESTART + 1100, nothing),
        "the lease has expired"
    );
    let proof = Some((term().value.incarnation, GateOutcome::Stopped));
    assert!(released(false, RESTART, GuardEvidence { proof, ..nothing }));
}

#[test]
fn a_lock_whose_holder_does_not_return_runs_out() {
    let mut lease = resume(false, RESTART, GuardEvidence::default());
    let due = |lease: &Lease, now| {
        lease.without_guard(now, &term(), GuardAbsence::Reconnecting(at(RESTART)))
    };
    assert!(due(&lease, at(RESTART + 1199)).is_none());
    assert!(matches!(
        due(&lease, at(RESTART + 1200)),
        Some(Input::Abandoned)
    ));
    assert!(!releases(&mut lease, RESTART, Input::Abandoned));
    assert!(due(&lease, term().sent.plus(LEASE * 11 / 12)).is_none());
    assert!(matches!(
        due(&lease, term().sent.plus(LEASE)),
        Some(Input::StopProof { .. })
    ));
}

#[test]
fn a_lock_that_is_given_units_waits_for_its_stop_proof_or_expiry() {
    let term = term();
    let incarnation = term.value.incarnation;
    let lease = Lease::new(config(A, &[A, B]), at(RESTART), A.0, 99).with_job(Some(incarnation));
    let mut lease = lease.resume(Some(term), GuardEvidence::default());
    let commands = lease.handle(at(RESTART), Input::Tick);
    assert!(
        commands
            .iter()
            .any(|it| matches!(it, Command::Publish(page) if !page.held)),
        "the job must stop"
    );
    let due = |lease: &Lease, ms| {
        lease.without_guard(at(ms), &term, GuardAbsence::Reconnecting(at(RESTART)))
    };
    let mut ms = RESTART;
    while !at(ms).both_past(term.sent.plus(term.lease)) {
        assert!(
            !releases(&mut lease, ms, Input::Tick) && due(&lease, ms).is_none(),
            "after {ms} ms"
        );
        ms += 10;
    }
    assert!(ms > RESTART + 500, "the loop covers the retransmissions");
    let proof = due(&lease, ms).unwrap();
    assert!(releases(&mut lease, ms, proof));
}

#[test]
fn a_regrouped_term_ends_and_the_group_starts_again_even_during_a_pause() {
    let mut cluster = VirtualCluster::new(&[A], &[A], |_| {});
    cluster.run(2000);
    let before = cluster.published(A).unwrap();
    let lease = Lease::new(config(A, &[A]), cluster.now, A.0, 99).with_pause(Pause {
        version: 1,
        on: true,
        is_stopped: false,
    });
    let mut lease = lease.resume(
        Some(before),
        GuardEvidence {
            claimed: true,
            proof: None,
        },
    );
    lease.end_regrouped_term();
    assert_eq!(lease.phase(), PhaseName::Yielding);
    cluster.leases.insert(A, lease);
    cluster.input(A, Input::Tick);
    cluster.run(1000);
    let after = cluster.published(A).unwrap();
    assert!(after.held && after.value.epoch > before.value.epoch);
}

#[test]
fn a_resumed_term_is_handed_over_at_once_although_its_first_ballot_is_too_low() {
    for seed in 0..8 {
        let mut cluster = VirtualCluster::led_by_a();
        let term = cluster.published(A).unwrap();
        let lease = Lease::new(config(A, &[A, B]), cluster.now, A.0, seed);
        let mut lease = lease.resume(
            Some(term),
            GuardEvidence {
                claimed: true,
                proof: None,
            },
        );
        let now = cluster.now;
        let ready = Some(cluster.leases[&B].incarnation);
        let message = PeerMessage::Hello {
            ready,
            holding: None,
            yielding: None,
            pause: Pause::default(),
            sent: SendTime::default(),
        };
        lease.handle(now, Input::Peer { from: B, message });
        cluster.leases.insert(A, lease);
        cluster.input(
            A,
            Input::StopProof {
                incarnation: term.value.incarnation,
                how: GateOutcome::Stopped,
            },
        );
        cluster.run(100);
        assert!(
            cluster.published(B).is_some_and(|term| term.held),
            "seed {seed}"
        );
    }
}

#[test]
fn a_restarted_holder_has_its_quorum_before_a_renewal_is_due() {
    let mut cluster = VirtualCluster::led_by_a();
    let evidence = GuardEvidence {
        claimed: true,
        ..GuardEvidence::default()
    };
    cluster
        .leases
        .insert(A, resume(true, START + cluster.ms(), evidence));
    cluster.run(1);
    let status = cluster.status(A);
    assert!(status.quorum && !status.voters.iter().any(|it| it.withholds_lease));
}
