use super::*;
use crate::ballot::{Ballot, LeaseRecord};
use crate::id::{Epoch, Incarnation};
use crate::message::{FromVoter, ToVoter};
use crate::voter::{VolatileState, VoterCommand};
use ChangeStage::{Done, Joint, Prepare};
use std::time::Duration;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
/// The voter that is replaced, and its successor.
const W: NodeId = NodeId(3);
const X: NodeId = NodeId(4);
const LEASE: Duration = Duration::from_secs(2);

fn change(stage: ChangeStage) -> VoterChange {
    VoterChange::new(&[A, B, W], &[A, B, X], 1, stage).unwrap()
}

fn list(stage: ChangeStage) -> Option<u64> {
    Some(change(stage).digest_at(stage))
}

fn at(ms: u64) -> Timestamp {
    Timestamp::default().plus(Duration::from_millis(ms))
}

fn unjoined(me: NodeId, stage: ChangeStage) -> Membership {
    Membership::new(
        me,
        VoterList::changing(change(stage)),
        Timetable::new(LEASE),
        at(0),
        0,
    )
}

fn joined(me: NodeId, stage: ChangeStage, stored: ChangeStage) -> Membership {
    let mut membership = unjoined(me, stage);
    assert_eq!(
        membership.restore(JoinStage::Joined, list(stored)),
        Some(JoinStage::Joined)
    );
    membership
}

fn ballot(counter: u64) -> Ballot {
    Ballot {
        counter,
        node: A,
        nonce: 0,
    }
}

fn register(promised: u64, accepted: u64) -> Register {
    let value = LeaseRecord::lease_term(Epoch(1), A, Incarnation::default());
    Register {
        promised: ballot(promised),
        accepted: Some((ballot(accepted), value)),
    }
}

fn voter(register: Register) -> Voter {
    Voter::new(
        vec![A, B],
        Timetable::new(LEASE),
        register,
        VolatileState::default(),
        None,
    )
}

fn reply(round: u64, register: Register) -> VoterMessage {
    VoterMessage::Recalled {
        round,
        stage: JoinStage::Joined,
        register,
        boot: 0,
    }
}

#[test]
fn the_register_decides_which_lists_are_answered() {
    for stage in ChangeStage::ALL {
        let answers = |stored| {
            [None, list(Prepare), list(Joint), list(Done), Some(7)]
                .map(|named| joined(A, stage, stored).admits_client(at(0), named))
        };
        assert_eq!(answers(Prepare), [true, true, true, false, false]);
        assert_eq!(answers(Joint), [false, false, true, false, false]);
        assert_eq!(answers(Done), [false, false, true, true, false]);
    }
}

#[test]
fn a_voter_seals_when_the_old_list_has_been_unused_for_a_lease() {
    let own = voter(register(1, 1));
    assert_eq!(joined(A, Prepare, Prepare).tick(at(60_000), &own, 0), []);
    let mut membership = joined(A, Joint, Prepare);
    assert_eq!(
        membership.tick(at(2000), &own, 0),
        [],
        "it may have granted a lease before it started"
    );
    assert!(
        membership.admits_client(at(2100), list(Prepare))
            && membership.admits_client(at(4000), list(Joint))
    );
    assert_eq!(membership.tick(at(4100), &own, 0), []);
    assert_eq!(
        membership.tick(at(4400), &own, 0),
        [MembershipCommand::Persist(register(1, 1))]
    );
    assert_eq!(Some(membership.digest()), list(Joint));
}

#[test]
fn a_transfer_needs_a_majority_of_the_old_voters_within_one_lease() {
    let (mut membership, mut own) = (joined(X, Joint, Joint), voter(register(1, 1)));
    assert_eq!(membership.tick(at(0), &own, 0).len(), 3);
    assert_eq!(
        membership.on_recalled(at(1), A, &reply(1, register(5, 2)), &mut own),
        None,
        "X itself does not count"
    );
    assert_eq!(
        membership.on_recalled(at(2001), B, &reply(1, register(3, 3)), &mut own),
        None,
        "too late"
    );
    membership.tick(at(2002), &own, 0);
    assert_eq!(
        membership.on_recalled(at(2003), A, &reply(1, register(5, 2)), &mut own),
        None,
        "an earlier round"
    );
    assert_eq!(
        membership.on_recalled(at(2003), B, &reply(2, register(3, 3)), &mut own),
        None
    );
    let merged = membership.on_recalled(at(2004), A, &reply(2, register(5, 2)), &mut own);
    assert_eq!(merged, Some(MembershipCommand::Persist(register(5, 3))));
    assert_eq!(
        (Some(membership.digest()), membership.wake_at()),
        (list(Done), None)
    );
}

#[test]
fn a_value_below_the_own_promise_is_left_to_the_holder() {
    let (mut membership, mut own) = (joined(B, Joint, Joint), voter(register(4, 1)));
    membership.tick(at(0), &own, 0);
    assert!(
        membership
            .on_recalled(at(1), A, &reply(1, register(3, 3)), &mut own)
            .is_some()
    );
    assert_eq!(
        (membership.phase(), own.register().accepted),
        (Phase::Sealed, register(4, 1).accepted)
    );
    let renewal = ToVoter::Renew {
        epoch: Epoch(1),
        incarnation: Incarnation::default(),
        round: 0,
    };
    let replies = own.handle(at(2), A, renewal);
    assert!(matches!(
        replies[..],
        [VoterCommand::Reply {
            message: FromVoter::Renewed { granted: false, .. },
            ..
        }]
    ));
    assert_eq!(
        membership.on_recalled(at(3), A, &reply(1, register(3, 3)), &mut own),
        None,
        "no further write"
    );
    membership.on_recalled(at(4), A, &reply(1, register(6, 6)), &mut own);
    assert_eq!(
        (membership.phase(), *own.register()),
        (Phase::New, register(6, 6))
    );
}

#[test]
fn a_lost_register_is_recovered_within_one_list() {
    let query = VoterMessage::Recall { round: 0, boot: 0 };
    for (stage, voters, answered) in [
        (Prepare, [A, B, W], [true, false, false]),
        (Joint, [A, B, X], [false, false, true]),
    ] {
        let lost = unjoined(A, stage);
        assert_eq!(lost.recovery_list(), Some(&voters[..]));
        let answers = |stored| joined(B, Joint, stored).admits_peer(Some(lost.digest()), &query);
        assert_eq!(ChangeStage::ALL.map(answers), answered);
    }
    assert_eq!(
        unjoined(A, Joint).restore(JoinStage::Ready, list(Prepare)),
        Some(JoinStage::Fresh)
    );
}

#[test]
fn a_register_of_another_list_never_votes() {
    assert_eq!(
        unjoined(A, Prepare).restore(JoinStage::Joined, Some(7)),
        None
    );
    assert_eq!(
        unjoined(X, Prepare).restore(JoinStage::Joined, Some(7)),
        Some(JoinStage::Fresh)
    );
    for stored in [Joint, Done] {
        let mut rolled_back = Membership::new(
            A,
            VoterList::new(&[A, B, W], &[]),
            Timetable::new(LEASE),
            at(0),
            0,
        );
        assert_eq!(rolled_back.restore(JoinStage::Joined, list(stored)), None);
    }
    assert!(
        !VoterList::of_generation(1, &[A, B, X], &[]).is_compatible(None),
        "a register without a list is of generation 0"
    );
}
