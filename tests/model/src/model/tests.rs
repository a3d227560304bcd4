use super::Action::{Act, Bid, Deliver, Expire, Refresh, Renew};
use super::*;

/// Counts the holders after a run that needs three ballots and two renewals, which `make model` does not exhaust.
fn holders_after_an_outdated_promise(v1b: bool) -> usize {
    let model =
        Register { ballots: 3, rounds: 2, incarnations: 0, v1b, v4: true, confirm: true, newest: true, replace: None };
    let (old, new) = (Value(1, 0, 0), Value(2, 1, 0));
    let (first_bid, second_bid) = (Request::Prepare(Ballot(1, 0), true), Request::Prepare(Ballot(2, 1), true));
    let (first_accept, second_accept) = (Request::Accept(Ballot(1, 0), old), Request::Accept(Ballot(2, 1), new));
    let renewal = |voter, round| Deliver(voter, Request::Renew(old, round));
    let steps = [
        vec![Bid(0), Deliver(0, first_bid), Deliver(1, first_bid), Act(0, 0, 1)],
        vec![Deliver(0, first_accept), Deliver(1, first_accept), Deliver(2, first_accept), Act(0, 0, 1)],
        // Voter 0 misses a renewal and promises the standby.
        vec![Renew(0), renewal(1, 1), renewal(2, 1), Act(0, 1, 2), Expire(0), Bid(1), Deliver(0, second_bid)],
        // The holder wins it back, and voter 2 misses the next renewal.
        vec![Renew(0), renewal(0, 2), Refresh(0), Deliver(0, Request::Prepare(Ballot(3, 0), false))],
        vec![renewal(0, 2), renewal(1, 2), Act(0, 0, 1), Expire(2), Deliver(2, second_bid)],
        vec![Act(1, 0, 2), Deliver(2, second_accept)],
    ];
    let step = |state: State, action: Action| model.next_state(&state, action).expect("the step is possible");
    let state = steps.into_iter().flatten().fold(model.init_states().remove(0), step);
    let takeover = model.next_state(&state, Deliver(1, second_accept)).map(|state| step(state, Act(1, 1, 2)));
    takeover.unwrap_or(state).proposers.iter().filter(|own| matches!(own.phase, Phase::Held { .. })).count()
}

#[test]
fn v1b_prevents_two_holders() {
    assert_eq!(holders_after_an_outdated_promise(false), 2);
    assert_eq!(holders_after_an_outdated_promise(true), 1);
}
