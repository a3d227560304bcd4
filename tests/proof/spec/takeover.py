"""A takeover from a holder that may still be running on its own voter (P9, P11, crates/core/src/lease/forced.rs).

This file has no leases, so any holder can refresh alone at any time. A rank is a range of ballot counters between two
steps of P9. In a manual pair, the quorums are both voters, and the voter that has the double vote.
"""

from typing import NewType

from spec.language import Constant, State, action, axiom, every, implies, require

Quorum = NewType("Quorum", int)
Voter = NewType("Voter", int)
Ballot = NewType("Ballot", int)
Rank = NewType("Rank", int)
EpochRank = NewType("EpochRank", int)

NO_BALLOT = Ballot(0)

member = Constant(Quorum, Voter, bool)
rank = Constant(Ballot, Rank)
opens_rank = Constant(Ballot, bool)
epoch = Constant(Ballot, EpochRank)
starts_term = Constant(Ballot, bool)

promised = State(Voter, Ballot)
accepted = State(Voter, Ballot)
promise_reply = State(Voter, Ballot, Ballot, bool)  # the voter reported no value above the second ballot
voted = State(Voter, Ballot, bool)
proposed = State(Ballot, bool)
taken_over = State(Ballot, Quorum, bool)

# History.
overlooked = State(Voter, Ballot, bool)


@axiom
def quorums_intersect(q: Quorum, r: Quorum) -> bool:
    return any(member[q, v] and member[r, v] for v in every(Voter))


@axiom
def ranks_are_ranges(b: Ballot, c: Ballot) -> bool:
    return implies(b <= c, rank[b] <= rank[c])


@axiom
def a_rank_has_a_first_ballot(b: Ballot, c: Ballot) -> bool:
    return implies(opens_rank[c], c != NO_BALLOT and implies(b < c, rank[b] < rank[c]))


@action
def promise(v: Voter, b: Ballot) -> None:
    require("no lower promise", promised[v] <= b)
    promised[v] = b
    for c in every(Ballot):
        if accepted[v] <= c:
            promise_reply[v, b, c] = True
        if accepted[v] < c < b:
            overlooked[v, c] = True


@action
def accept(v: Voter, b: Ballot) -> None:
    require("the value was proposed", proposed[b])
    require("no value below the promise", promised[v] <= b)
    promised[v] = b
    accepted[v] = b
    voted[v, b] = True


def build_on(b: Ballot, base: Ballot) -> None:
    require("an earlier value", base < b and (base == NO_BALLOT or proposed[base]))
    require("a new term has a higher epoch", implies(starts_term[b], epoch[base] < epoch[b]))
    require("a refresh keeps its epoch", starts_term[b] or epoch[base] == epoch[b])
    proposed[b] = True


@action
def propose(b: Ballot, base: Ballot, q: Quorum) -> None:
    require("no voter has a newer value", all(promise_reply[v, b, base] for v in every(Voter) if member[q, v]))
    build_on(b, base)


@action
def refresh_alone(b: Ballot, base: Ballot) -> None:
    require("the holder's own term", not starts_term[b])
    require("P11: a solo holder stays in its rank", rank[b] == rank[base])
    build_on(b, base)


@action
def take_over(b: Ballot, q: Quorum) -> None:
    require("P9: a takeover opens a rank", opens_rank[b])
    require("a quorum accepted", all(voted[v, b] for v in every(Voter) if member[q, v]))
    taken_over[b, q] = True
