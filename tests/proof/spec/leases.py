"""At most one node has a valid lease. This builds on `consensus.py`."""

from spec import protocol as s
from spec.consensus import cannot_choose, is_viable
from spec.language import every, implies, invariant, theorem
from spec.protocol import NEVER, NOBODY, Ballot, List, Quorum, Term, Voter

# These invariants of `consensus.py` are outside the decidable fragment, so only their instances can be used.
INSTANTIATES = ("registers_inherit",)


@invariant
def proofs_are_true(t: Term) -> bool:
    return implies(s.released[t] or s.fenced[t], s.ended[t]) and implies(s.ended[t], s.named[t])


@invariant
def terms_end_in_order(a: Ballot, b: Ballot) -> bool:
    """A delayed release, fencing proof or handover cannot cancel a lease that its node still uses."""
    n = s.holder[s.term[a]]
    gives_up = s.ended[s.term[b]] if s.holder[s.term[b]] == n else s.owner[b] == n
    return implies(is_viable(a) and s.proposed[b] and a < b and gives_up, s.ended[s.term[a]])


@invariant
def grants_are_current(v: Voter, voters: List, t: Term) -> bool:
    return NEVER <= s.now() and implies(
        s.now() < s.granted[v, voters, t],
        s.named[t] and s.low[voters] <= s.entered[v] and not s.sealed[v, s.high[voters]],
    )


def owes(v: Voter, voters: List, b: Ballot) -> bool:
    """The term that `b` started may rely on a grant of this voter."""
    return s.starts_term[b] and is_viable(b) and not s.ended[s.term[b]] and s.now() < s.granted[v, voters, s.term[b]]


@invariant
def grants_bind_the_register(v: Voter, voters: List, b: Ballot) -> bool:
    n = s.holder[s.term[b]]
    p = s.promised[v]
    a = s.accepted[v]
    return implies(
        owes(v, voters, b), b <= a and s.holder[s.term[a]] == n and (p == a or s.owner[p] == n or s.owner[p] == NOBODY)
    )


@invariant
def grants_are_remembered(v: Voter, voters: List, b: Ballot) -> bool:
    end = s.granted[v, voters, s.term[b]]
    in_memory = end <= s.grant_end[v] and s.holder[s.grantee[v]] == s.holder[s.term[b]] and not s.ended[s.grantee[v]]
    return implies(owes(v, voters, b), in_memory or end <= s.quarantine_end[v])


def replaces(b: Ballot, a: Ballot) -> bool:
    return is_viable(b) and a < b and s.holder[s.term[a]] != s.holder[s.term[b]]


@invariant
def grantors_have_no_later_vote(v: Voter, voters: List, other: List, a: Ballot, b: Ballot) -> bool:
    return implies(owes(v, voters, a) and replaces(b, a), not s.voted[v, other, b])


@invariant
def grants_respect_earlier_quorums(voters: List, a: Ballot, b: Ballot, q: Quorum) -> bool:
    is_owed = any(owes(v, voters, a) for v in every(Voter))
    return implies(is_owed and replaces(b, a) and s.precedes(q, s.low[voters]), cannot_choose(q, b))


def is_active(b: Ballot, q: Quorum) -> bool:
    return s.now() < s.lease_end[b, q] and not s.ended[s.term[b]]


@invariant
def leases_are_granted(b: Ballot, q: Quorum, v: Voter) -> bool:
    return implies(
        is_active(b, q) and s.member[q, v],
        s.starts_term[b] and s.chosen[b] and s.lease_end[b, q] <= s.granted[v, s.list_of[q], s.term[b]],
    )


@theorem
def one_holder(a: Ballot, q: Quorum, b: Ballot, r: Quorum) -> bool:
    """I3."""
    return implies(is_active(a, q) and is_active(b, r), s.holder[s.term[a]] == s.holder[s.term[b]])


@theorem
def no_late_resumption(a: Ballot, q: Quorum, b: Ballot, r: Quorum) -> bool:
    """H15: no lease becomes valid again once a later term of another node has been chosen, even if that has ended."""
    is_later = s.chosen[b] and s.chosen_by[b, r] and a < b
    return implies(is_active(a, q) and is_later, s.holder[s.term[a]] == s.holder[s.term[b]])
