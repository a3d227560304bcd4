"""No value that outranks a takeover has an earlier epoch, or issues its epoch again."""

from spec import takeover as s
from spec.language import every, implies, invariant, theorem
from spec.takeover import Ballot, Quorum, Voter


def contradicts(b: Ballot, t: Ballot) -> bool:
    is_behind = s.epoch[b] < s.epoch[t] or (s.starts_term[b] and s.epoch[b] == s.epoch[t])
    return s.proposed[b] and t < b and is_behind


@invariant
def votes_are_recorded(v: Voter, b: Ballot) -> bool:
    return s.accepted[v] <= s.promised[v] and implies(s.voted[v, b], b <= s.accepted[v])


@invariant
def overlooked_ballots_get_no_vote(v: Voter, b: Ballot) -> bool:
    return implies(s.overlooked[v, b], b < s.promised[v] and not s.voted[v, b])


@invariant
def promises_overlook(v: Voter, b: Ballot, a: Ballot, c: Ballot) -> bool:
    return implies(s.promise_reply[v, b, a] and a < c < b, s.overlooked[v, c])


@invariant
def takeovers_are_chosen(t: Ballot, q: Quorum, v: Voter) -> bool:
    return implies(s.taken_over[t, q], s.opens_rank[t] and implies(s.member[q, v], s.voted[v, t]))


@invariant
def contradicted_takeovers_fail(b: Ballot, t: Ballot, q: Quorum) -> bool:
    return implies(
        s.opens_rank[t] and contradicts(b, t), any(s.member[q, v] and s.overlooked[v, t] for v in every(Voter))
    )


@theorem
def a_later_epoch_wins(b: Ballot, t: Ballot, q: Quorum) -> bool:
    return implies(s.taken_over[t, q], not contradicts(b, t))
