//! Proofs of fencing, and the double vote of a pair.

use super::*;

fn fenced_bid(incarnation: Incarnation, park: bool) -> ToVoter {
    let fenced = Some(crate::message::FenceProof {
        node: A,
        incarnation,
    });
    ToVoter::Prepare {
        ballot: ballot(2, B),
        park,
        fenced,
    }
}

#[test]
fn f1_a_proof_ends_the_lease_of_the_incarnation_that_it_names_and_no_other() {
    let mut voter = held_by_a();
    let other = Incarnation { boot: 8, nonce: 7 };
    assert_eq!(
        refusal(&voter.handle(at(100), B, fenced_bid(other, false))),
        Refusal::LeaseLive
    );
    let promise = voter.handle(at(100), B, fenced_bid(INCARNATION, false));
    assert!(matches!(answer(&promise), FromVoter::Promise { .. }));
    assert!(
        !renewed(&mut voter, at(110), A, 1),
        "what was on its way from it comes too late"
    );
}

#[test]
fn f1_a_proof_ends_what_a_restarted_voter_may_have_forgotten_of_that_incarnation() {
    let register = *held_by_a().register();
    let table = Timetable::new(Duration::from_secs(1));
    let forgetful = || {
        Voter::new(
            vec![A, B],
            table,
            register,
            VolatileState::default(),
            Some(at(5000)),
        )
    };
    let other = Incarnation { boot: 8, nonce: 7 };
    assert_eq!(
        refusal(&forgetful().handle(at(100), B, fenced_bid(other, false))),
        Refusal::Quarantine
    );
    assert!(matches!(
        answer(&forgetful().handle(at(100), B, fenced_bid(INCARNATION, false))),
        FromVoter::Promise { .. }
    ));
    // An operator's wait is for leases of voters that are gone: one proof says nothing of those.
    let memory = VolatileState {
        forced: Some(at(5000)),
        ..VolatileState::default()
    };
    let mut forced = Voter::new(vec![A, B], table, register, memory, None);
    assert_eq!(
        refusal(&forced.handle(at(100), B, fenced_bid(INCARNATION, false))),
        Refusal::Quarantine
    );
}

#[test]
fn a_proof_that_is_parked_is_kept_with_the_bid() {
    let mut voter = held_by_a();
    let other = Incarnation { boot: 8, nonce: 7 };
    assert_eq!(
        refusal(&voter.handle(at(700), B, fenced_bid(other, true))),
        Refusal::Parked
    );
    assert!(
        voter.tick(at(800)).is_empty(),
        "it was for another incarnation"
    );
    assert!(
        matches!(answer(&voter.tick(at(1001))), FromVoter::Promise { .. }),
        "and the lease ends as ever"
    );
}

/// One of two voters, with A as the other, last seen in boot 7. B is the candidate on the same node.
fn one_of_two() -> Voter {
    held_by_a().with_fence_vote(A, Some(7))
}

fn credit(commands: &[VoterCommand]) -> bool {
    match answer(commands) {
        FromVoter::Promise { credit, .. }
        | FromVoter::Accepted { credit, .. }
        | FromVoter::Renewed { credit, .. } => credit,
        other => panic!("no vote: {other:?}"),
    }
}

#[test]
fn f3_a_proof_of_the_peers_boot_counts_for_its_vote_until_it_is_back() {
    let mut voter = one_of_two();
    let promise = voter.handle(at(100), B, fenced_bid(INCARNATION, false));
    assert!(credit(&promise));
    let remembered = promise
        .iter()
        .any(|command| matches!(command, VoterCommand::Remember(memory) if memory.credit));
    assert!(remembered, "a restart within the boot must not forget it");
    let accept = ToVoter::Accept {
        ballot: ballot(2, B),
        value: value(2, B),
    };
    assert!(credit(&voter.handle(at(110), B, accept)));
    let back = voter.peer_returned(8);
    assert!(
        matches!(
            back[..],
            [VoterCommand::Remember(VolatileState {
                credit: false,
                peer_boot: 8,
                ..
            })]
        ),
        "{back:?}"
    );
    assert!(!credit(&voter.handle(at(120), B, accept)));
    // The same proof, late: that boot is over, and another runs.
    assert!(!credit(&voter.handle(
        at(130),
        B,
        fenced_bid(INCARNATION, false)
    )));
}

#[test]
fn f8_a_peer_that_resumes_its_fenced_boot_ends_the_double_vote() {
    let mut voter = one_of_two();
    assert!(!voter.note_sender(A, 7), "it has not been fenced");
    assert!(credit(&voter.handle(
        at(100),
        B,
        fenced_bid(INCARNATION, false)
    )));
    let accept = ToVoter::Accept {
        ballot: ballot(2, B),
        value: value(2, B),
    };
    assert!(
        !voter.note_sender(A, 8),
        "a new boot may still be waiting for its register (F7)"
    );
    assert!(!voter.note_sender(B, 7));
    assert!(credit(&voter.handle(at(110), B, accept)));
    assert!(voter.note_sender(A, 7));
    assert!(!credit(&voter.handle(at(120), B, accept)));
}

#[test]
fn f3_nobody_else_counts_as_granted() {
    let mut voter = held_by_a();
    assert!(
        !credit(&voter.handle(at(100), B, fenced_bid(INCARNATION, false))),
        "three voters: a proof ends a lease, no more"
    );
    let mut voter = held_by_a().with_fence_vote(STRANGER, Some(7));
    assert!(!credit(&voter.handle(
        at(100),
        B,
        fenced_bid(INCARNATION, false)
    )));
    let mut voter = held_by_a().with_fence_vote(A, Some(6));
    assert!(
        !credit(&voter.handle(at(100), B, fenced_bid(INCARNATION, false))),
        "it has been heard in another boot since"
    );
    assert!(held_by_a().peer_returned(9).is_empty());
}

#[test]
fn p10_any_boot_of_an_unseen_peer_ends_the_double_vote() {
    let memory = VolatileState {
        credit: true,
        ..VolatileState::default()
    };
    let timetable = Timetable::new(std::time::Duration::from_secs(2));
    let voter = Voter::new(Vec::new(), timetable, Register::default(), memory, None);
    let mut voter = voter.with_fence_vote(NodeId(2), Some(UNSEEN_BOOT));
    assert!(!voter.note_sender(NodeId(1), 7));
    assert!(voter.note_sender(NodeId(2), 7));
    assert_eq!(
        (voter.memory().credit, voter.memory().peer_boot),
        (false, 7)
    );
}
