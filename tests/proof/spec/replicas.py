"""No acknowledged write is lost. This builds on `consensus.py`, and does not depend on leases or time."""

from spec import protocol as s
from spec.consensus import is_viable
from spec.language import implies, invariant, theorem
from spec.protocol import NO_BALLOT, Ballot, Epoch, Node, Term, Write


def epoch_of(w: Write) -> Epoch:
    return s.epoch[s.written_in[w]]


def is_lost(w: Write) -> bool:
    return s.lost_at[w] != NO_BALLOT


def is_acknowledged(w: Write) -> bool:
    return s.acknowledged_at[w] != NO_BALLOT


@invariant
def holders_are_in_sync(b: Ballot) -> bool:
    return implies(s.proposed[b], s.in_sync[b, s.holder[s.term[b]]])


@invariant
def proposed_members_are_awaited(a: Ballot, b: Ballot, n: Node) -> bool:
    return implies(s.proposed[b] and a <= b and s.term[a] == s.term[b] and s.in_sync[b, n], s.awaited[a, n])


@invariant
def primaries_serve_earlier_writes(t: Term, w: Write) -> bool:
    return (
        implies(s.promoted[t], s.acquired[t])
        and implies(s.served[t, w], s.promoted[t] and epoch_of(w) <= s.epoch[t] and s.served[s.written_in[w], w])
        and implies(s.promoted[t] and epoch_of(w) < s.epoch[t], s.served[t, w] or is_lost(w))
    )


@invariant
def copies_are_kept(t: Term, n: Node, w: Write) -> bool:
    return (
        implies(s.confirmed[t, n, w], s.copied[n, w])
        and implies(s.copied[n, w], s.on_disk[n, w] or is_lost(w))
        and implies(s.on_disk[n, w], epoch_of(w) <= s.highest_epoch[n] and s.served[s.written_in[w], w])
    )


@invariant
def later_members_are_awaited_or_have_a_copy(w: Write, a: Ballot, b: Ballot, n: Node) -> bool:
    return implies(
        is_viable(a) and s.term[a] == s.written_in[w] and s.proposed[b] and a <= b and s.in_sync[b, n],
        s.awaited[a, n] or s.copied[n, w] or is_lost(w),
    )


@invariant
def lost_writes_wait_for_ever(w: Write, a: Ballot) -> bool:
    """The write waits for the node that was promoted without it, and that node rejects its epoch."""
    t = s.term[s.lost_at[w]]
    n = s.holder[t]
    return implies(
        is_lost(w),
        s.chosen[s.lost_at[w]]
        and epoch_of(w) < s.epoch[t] <= s.highest_epoch[n]
        and not s.confirmed[s.written_in[w], n, w]
        and implies(is_viable(a) and s.term[a] == s.written_in[w], s.awaited[a, n]),
    )


@invariant
def acknowledged_writes_are_confirmed(w: Write, n: Node) -> bool:
    b = s.acknowledged_at[w]
    t = s.written_in[w]
    return implies(
        is_acknowledged(w), s.chosen[b] and s.term[b] == t and implies(s.awaited[b, n], s.confirmed[t, n, w])
    )


@theorem
def members_have_acknowledged_writes(w: Write, b: Ballot, n: Node) -> bool:
    """I4."""
    return implies(
        is_acknowledged(w) and s.acknowledged_at[w] <= b and s.proposed[b] and s.in_sync[b, n], s.on_disk[n, w]
    )


@theorem
def primaries_have_acknowledged_writes(w: Write, t: Term) -> bool:
    """I5 and I6."""
    return implies(is_acknowledged(w) and s.promoted[t] and epoch_of(w) <= s.epoch[t], s.served[t, w])
