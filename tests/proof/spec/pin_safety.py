"""One node holds the lease and no chosen value is overlooked, even if one voter is a quorum.

While a voter can decide alone, every majority that acts above the floor contains it. Before that ends, the floor rises
above everything that it has decided. Proposals below the floor can overlook a value, but are never chosen.
"""

from spec import pin as s
from spec.language import every, implies, invariant, lemma, theorem
from spec.pin import NO_BALLOT, NO_PIN, Ballot, Node, Pin, Quorum, Term, Voter


def current() -> Term:
    return s.term[s.floor[()]]


def is_current(t: Term) -> bool:
    return s.floor[()] != NO_BALLOT and t == current()


def is_own(v: Voter) -> bool:
    return s.host[v] == s.holder[current()]


def is_guarded() -> bool:
    return s.floor[()] != NO_BALLOT and (s.manual[()] or s.active_pin[()] != NO_PIN)


def has_decided(q: Quorum, b: Ballot) -> bool:
    return s.skipped_by[b, q] or s.learned_by[b, q]


# Paxos


@invariant
def registers_are_valid(v: Voter, b: Ballot) -> bool:
    return (
        s.accepted[v] <= s.promised[v]
        and (s.accepted[v] == NO_BALLOT or s.voted[v, s.accepted[v]])
        and implies(s.voted[v, b], s.proposed[b] and b <= s.accepted[v])
        and implies(s.overlooked[v, b], b < s.promised[v] and not s.voted[v, b])
    )


@invariant
def promises_report_the_register(v: Voter, b: Ballot, a: Ballot, c: Ballot) -> bool:
    return implies(
        s.promise_reply[v, b, a],
        s.begun[b]
        and a <= b <= s.promised[v]
        and (a == NO_BALLOT or s.proposed[a])
        and implies(a < c < b, s.overlooked[v, c]),
    )


@invariant
def proposals_are_valid(b: Ballot) -> bool:
    return (
        implies(s.is_open[b] or s.proposed[b], s.begun[b])
        and implies(s.begun[b], b != NO_BALLOT and s.is_candidate[s.owner[b]])
        and implies(s.proposed[b], s.named[s.term[b]])
        and implies(s.timely[b] or s.is_handover[b], s.proposed[b])
        and implies(s.chosen[b], s.timely[b] and s.acquired[s.term[b]])
    )


@invariant
def chosen_ballots_are_never_skipped(b: Ballot) -> bool:
    return implies(s.chosen[b], not s.skipped[b])


@invariant
def ballots_stay_timely(b: Ballot) -> bool:
    return implies(s.proposed[b], s.timely[b] or b < s.floor[()])


@invariant
def ballots_are_unique(a: Ballot, b: Ballot) -> bool:
    return implies(s.is_open[a] and s.is_open[b] and s.owner[a] == s.owner[b], a == b) and implies(
        s.proposed[a] and s.proposed[b] and s.term[a] == s.term[b] and not s.acquired[s.term[a]], a == b
    )


@invariant
def decisions_are_unanimous(b: Ballot, q: Quorum, v: Voter) -> bool:
    return implies(has_decided(q, b) and s.manual[()], s.member[q, v]) and implies(
        s.member[q, v], implies(s.learned_by[b, q], s.voted[v, b]) and implies(s.skipped_by[b, q], s.overlooked[v, b])
    )


@invariant
def skips_have_a_quorum(b: Ballot) -> bool:
    return implies(s.skipped[b], s.skipped_alone[b] or any(s.skipped_by[b, q] for q in every(Quorum)))


@invariant
def proposals_continue_viable_ones(a: Ballot, b: Ballot) -> bool:
    is_later = s.term[a] == s.term[b] or s.epoch[s.term[a]] < s.epoch[s.term[b]]
    return implies(
        s.timely[b] and NO_BALLOT < a < b and not s.skipped[a], s.proposed[a] and s.builds_on[b, a] and is_later
    )


# The floor


@invariant
def the_floor_is_chosen(v: Voter, b: Ballot) -> bool:
    f = s.floor[()]
    return implies(
        f != NO_BALLOT,
        s.chosen[f]
        and implies(is_guarded() and is_own(v), s.member[s.floor_quorum[()], v])
        and implies(
            s.member[s.floor_quorum[()], v],
            s.voted[v, f] and implies(s.grants[v, b] and b < f, s.term[b] == current()),
        ),
    )


@invariant
def the_current_term_is_the_latest(t: Term) -> bool:
    return implies(
        s.acquired[t], s.named[t] and s.floor[()] != NO_BALLOT and (t == current() or s.epoch[t] < s.epoch[current()])
    )


@invariant
def open_proposals_are_recent(b: Ballot, v: Voter, a: Ballot) -> bool:
    """The holder's open proposal began after its earlier ones, so a reply to it shows that its ballot is higher."""
    return implies(
        s.is_open[b] and s.floor[()] != NO_BALLOT and s.owner[b] == s.holder[current()],
        implies(s.proposed[b] or (s.promise_reply[v, b, a] and s.member[s.floor_quorum[()], v]), s.floor[()] < b)
        and implies(
            s.floor[()] < s.solo_top[()] and (s.proposed[b] or s.promise_reply[s.solo_voter[()], b, a]),
            s.solo_top[()] <= b,
        ),
    )


@invariant
def handovers_come_last(b: Ballot) -> bool:
    return implies(
        s.is_handover[b] and s.floor[()] < b, s.floor[()] != NO_BALLOT and s.ended[current()] and s.solo_top[()] < b
    )


@invariant
def handovers_continue_the_current_term(a: Ballot, b: Ballot) -> bool:
    return implies(s.is_handover[b] and s.floor[()] < a < b and not s.skipped[a], s.term[a] == current())


# One voter as a quorum


@invariant
def solo_decisions_are_guarded(b: Ballot) -> bool:
    v = s.solo_voter[()]
    top = s.solo_top[()]
    return (
        implies(
            s.floor[()] < top,
            is_guarded() and is_own(v) and s.timely[top] and s.term[top] == current() and top <= s.promised[v],
        )
        and implies(s.skipped_alone[b], b < top and implies(s.floor[()] <= b, s.overlooked[v, b]))
        and implies(s.chosen[b] and s.floor[()] < b, b <= top and s.voted[v, b] and s.term[b] == current())
    )


@invariant
def majorities_contain_the_solo_voter(b: Ballot, q: Quorum, v: Voter) -> bool:
    return implies(is_guarded() and is_own(v) and has_decided(q, b) and s.floor[()] < b, s.member[q, v])


@invariant
def refreshes_outbid_unbound_majorities(p: Pin, b: Ballot, a: Ballot, q: Quorum, v: Voter, w: Voter) -> bool:
    """A majority without the pinned voter `w` acted before the echoes, and so before the refresh `b` began."""
    is_unbound = has_decided(q, a) and s.host[w] == s.holder[s.pin_term[p]] and not s.member[q, w]
    return implies(
        s.follows_echoes[p, b] and not s.replaced[p] and is_unbound and s.member[q, v] and s.voted[v, b], a <= b
    )


@invariant
def echoes_are_true(p: Pin, n: Node, b: Ballot) -> bool:
    return (
        implies(s.echoed[p, n] or (s.complete[p] and s.is_candidate[n]), s.stored[p, n])
        and implies(s.follows_echoes[p, b] or s.effective[p], s.complete[p])
    )


@invariant
def pins_are_in_order(p: Pin, o: Pin) -> bool:
    both_stand = s.issued[p] and s.issued[o] and not s.replaced[p] and not s.replaced[o]
    return (
        implies(both_stand and s.pin_term[p] == s.pin_term[o], p == o)
        and not s.issued[NO_PIN]
        and implies(s.effective[p], s.issued[p] and s.acquired[s.pin_term[p]])
        and implies(s.relied_on[p], s.effective[p] and not s.spread[p])
    )


@invariant
def effective_pins_are_active(p: Pin) -> bool:
    stands = s.effective[p] and not s.replaced[p] and is_current(s.pin_term[p])
    return (
        (p == NO_PIN or stands == (s.active_pin[()] == p))
        and implies(s.relied_on[p] and is_current(s.pin_term[p]), stands)
        and implies(stands and s.spread[p] and not s.manual[()], s.solo_top[()] <= s.floor[()])
    )


# Leases


@invariant
def grants_bind_the_register(v: Voter, b: Ballot, c: Ballot) -> bool:
    relies_alone = s.solo_lease[b] and s.host[v] == s.holder[s.term[b]]
    return implies(
        s.grants[v, b] or relies_alone,
        s.voted[v, b] and implies(s.voted[v, c] and b < c, s.holder[s.term[c]] == s.holder[s.term[b]]),
    )


@invariant
def majority_leases_are_current(t: Term, q: Quorum, v: Voter) -> bool:
    return implies(
        s.lease[t, q] and not s.ended[t],
        is_current(t) and implies(s.member[q, v], s.holder[s.term[s.accepted[v]]] == s.holder[t]),
    )


@invariant
def solo_leases_are_current(b: Ballot) -> bool:
    return implies(
        s.solo_lease[b] and not s.ended[s.term[b]], is_current(s.term[b]) and is_guarded() and is_own(s.solo_voter[()])
    )


# Z3 is slow to find these steps within a larger obligation.


def has_votes(b: Ballot, q: Quorum) -> bool:
    return all(s.voted[v, b] for v in every(Voter) if s.member[q, v])


def can_start(b: Ballot, r: Quorum, q: Quorum) -> bool:
    is_waiting = s.proposed[b] and not s.acquired[s.term[b]] and (s.is_handover[b] or s.learned_by[b, r])
    return is_waiting and all(s.grants[v, b] for v in every(Voter) if s.member[q, v])


@lemma
def acquire_meets_no_skipping_majority(b: Ballot, q: Quorum) -> bool:
    return implies(has_votes(b, q) and s.skipped[b], s.skipped_alone[b])


@lemma
def acquire_needs_a_viable_ballot(b: Ballot, r: Quorum, q: Quorum) -> bool:
    return implies(can_start(b, r, q), s.floor[()] < b and s.timely[b] and not s.skipped[b])


@lemma
def acquire_raises_the_epoch(b: Ballot, r: Quorum, q: Quorum) -> bool:
    return implies(can_start(b, r, q) and s.floor[()] != NO_BALLOT, s.epoch[current()] < s.epoch[s.term[b]])


@lemma
def acquire_needs_the_solo_voter(b: Ballot, r: Quorum, q: Quorum) -> bool:
    v = s.solo_voter[()]
    return implies(can_start(b, r, q) and is_guarded() and is_own(v) and not s.ended[current()], s.voted[v, b])


@lemma
def acquire_outbids_the_current_term(b: Ballot, r: Quorum, q: Quorum, c: Ballot) -> bool:
    return implies(can_start(b, r, q) and s.proposed[c] and is_current(s.term[c]), c < b)


@lemma
def acquire_follows_majority_leases(b: Ballot, r: Quorum, q: Quorum, t: Term, other: Quorum) -> bool:
    return implies(can_start(b, r, q) and s.lease[t, other] and not s.ended[t], s.holder[t] == s.holder[s.term[b]])


@lemma
def take_effect_outbids_unbound_majorities(p: Pin, b: Ballot, q: Quorum, a: Ballot, r: Quorum, w: Voter) -> bool:
    is_unbound = has_decided(r, a) and s.host[w] == s.holder[s.pin_term[p]] and not s.member[r, w]
    return implies(s.follows_echoes[p, b] and not s.replaced[p] and has_votes(b, q) and is_unbound, a <= b)


@theorem
def one_holder(t: Term, u: Term) -> bool:
    """I3."""
    return implies(s.is_valid(t) and s.is_valid(u), t == u)


@theorem
def no_chosen_value_is_overlooked(a: Ballot, b: Ballot) -> bool:
    return implies(s.chosen[a] and s.chosen[b] and a < b, s.builds_on[b, a])


@theorem
def epochs_grow(a: Ballot, b: Ballot) -> bool:
    """I1: a later term has a higher epoch, so no two chosen terms share one."""
    is_later = s.chosen[a] and s.chosen[b] and a < b and s.term[a] != s.term[b]
    return implies(is_later, s.epoch[s.term[a]] < s.epoch[s.term[b]])


# These statements are proven from the listed invariants alone. With all premises, Z3 can time out on them.
USES = {
    "registers_are_valid": "",
    "promises_report_the_register": "registers_are_valid",
    "decisions_are_unanimous": "promises_report_the_register",
    "skips_have_a_quorum": "",
    "echoes_are_true": "",
    "grants_bind_the_register": "registers_are_valid",
    "refreshes_outbid_unbound_majorities": """
        registers_are_valid proposals_are_valid decisions_are_unanimous echoes_are_true""",
    "majorities_contain_the_solo_voter": """
        proposals_are_valid decisions_are_unanimous echoes_are_true effective_pins_are_active
        open_proposals_are_recent majority_leases_are_current solo_leases_are_current""",
    "majority_leases_are_current": """
        registers_are_valid proposals_are_valid the_floor_is_chosen grants_bind_the_register solo_leases_are_current""",
    "solo_leases_are_current": """
        registers_are_valid proposals_are_valid the_floor_is_chosen pins_are_in_order effective_pins_are_active
        grants_bind_the_register majority_leases_are_current""",
    "the_floor_is_chosen": """
        registers_are_valid proposals_are_valid echoes_are_true effective_pins_are_active grants_bind_the_register
        majority_leases_are_current solo_leases_are_current""",
    "acquire_needs_the_solo_voter": "decisions_are_unanimous handovers_come_last majorities_contain_the_solo_voter",
    "acquire_outbids_the_current_term": "proposals_are_valid ballots_stay_timely proposals_continue_viable_ones",
    "acquire_follows_majority_leases": "registers_are_valid grants_bind_the_register majority_leases_are_current",
}
