"""A holder whose own voter is a quorum: a pinned primary or a manual pair (P1 to P6, crates/core/src/lease/pin.rs).

The candidates and voters are fixed. This file has no clock. It assumes from `leases.py` that a lease has expired before
a voter that it counts accepts a value of another holder (V1, V1b, V2, V7, H2), and lets every lease last until then.
A manual pair takes no takeover, so it has no double vote.
"""

from typing import NewType

from spec.language import Constant, State, action, axiom, every, implies, require

Pin = NewType("Pin", int)  # an odd version of one term's pin
Quorum = NewType("Quorum", int)  # a majority
Voter = NewType("Voter", int)
Ballot = NewType("Ballot", int)
Term = NewType("Term", int)
Node = NewType("Node", int)
EpochRank = NewType("EpochRank", int)  # only the order of epochs matters, and Z3 is faster without integers

NO_PIN = Pin(0)
NO_BALLOT = Ballot(0)

manual = Constant(bool)
is_candidate = Constant(Node, bool)
host = Constant(Voter, Node)
member = Constant(Quorum, Voter, bool)
owner = Constant(Ballot, Node)
term = Constant(Ballot, Term)
builds_on = Constant(Ballot, Ballot, bool)  # the value is derived from that one, in any number of steps
holder = Constant(Term, Node)
epoch = Constant(Term, EpochRank)
pin_term = Constant(Pin, Term)

# Voters and their messages.
promised = State(Voter, Ballot)
accepted = State(Voter, Ballot)
promise_reply = State(Voter, Ballot, Ballot, bool)
voted = State(Voter, Ballot, bool)
grants = State(Voter, Ballot, bool)  # the holder can still count a grant for this value

# Candidates.
begun = State(Ballot, bool)
is_open = State(Ballot, bool)
proposed = State(Ballot, bool)
is_handover = State(Ballot, bool)
learned_by = State(Ballot, Quorum, bool)
chosen = State(Ballot, bool)
named = State(Term, bool)
acquired = State(Term, bool)
ended = State(Term, bool)
lease = State(Term, Quorum, bool)
solo_lease = State(Ballot, bool)

# Pins.
issued = State(Pin, bool)
stored = State(Pin, Node, bool)
echoed = State(Pin, Node, bool)
complete = State(Pin, bool)
follows_echoes = State(Pin, Ballot, bool)
effective = State(Pin, bool)
relied_on = State(Pin, bool)
spread = State(Pin, bool)  # a majority has chosen a refresh since the holder stopped relying on the pin
replaced = State(Pin, bool)  # a higher pin exists, and any candidate may have adopted it

# History.
overlooked = State(Voter, Ballot, bool)
floor = State(Ballot)  # the last ballot that a majority chose
floor_quorum = State(Quorum)
timely = State(Ballot, bool)  # it was proposed above the floor
skipped = State(Ballot, bool)  # a timely ballot built on a lower one
skipped_by = State(Ballot, Quorum, bool)
skipped_alone = State(Ballot, bool)
solo_top = State(Ballot)  # the highest ballot that completed a phase with one voter
solo_voter = State(Voter)
active_pin = State(Pin)


@axiom
def majorities_intersect(q: Quorum, r: Quorum) -> bool:
    return any(member[q, v] and member[r, v] for v in every(Voter))


@axiom
def nodes_have_one_voter(v: Voter, w: Voter) -> bool:
    return implies(host[v] == host[w], v == w)


# Voters


@action
def promise(v: Voter, b: Ballot) -> None:
    require("a request was sent", begun[b])
    require("no lower promise", promised[v] <= b)
    promised[v] = b
    promise_reply[v, b, accepted[v]] = True
    for c in every(Ballot):
        if accepted[v] < c < b:
            overlooked[v, c] = True


@action
def accept(v: Voter, b: Ballot) -> None:
    """Also ends the leases of other nodes that count this voter, because the voter has waited for them."""
    require("the value was proposed", proposed[b])
    require("no value below the promise", promised[v] <= b)
    n = holder[term[b]]
    promised[v] = b
    accepted[v] = b
    voted[v, b] = True
    for c in every(Ballot):
        if holder[term[c]] != n:
            grants[v, c] = False
            if holder[term[c]] == host[v]:
                solo_lease[c] = False
    for t in every(Term):
        for q in every(Quorum):
            if holder[t] != n and member[q, v]:
                lease[t, q] = False
    grants[v, b] = True


@action
def renew(v: Voter) -> None:
    require("only the recorded value", accepted[v] != NO_BALLOT)
    grants[v, accepted[v]] = True


# Quorums


def includes(q: Quorum, p: Pin) -> bool:
    return all(member[q, v] for v in every(Voter) if host[v] == holder[pin_term[p]])


def keeps_promises(n: Node, q: Quorum) -> bool:
    return all(includes(q, p) for p in every(Pin) if stored[p, n] and not replaced[p])


def count_majority(q: Quorum) -> None:
    require("P2: a majority of two has both voters", implies(manual[()], all(member[q, v] for v in every(Voter))))


def is_valid(t: Term) -> bool:
    by_majority = any(lease[t, q] for q in every(Quorum))
    return not ended[t] and (by_majority or any(solo_lease[b] and term[b] == t for b in every(Ballot)))


def act_as_holder(t: Term) -> None:
    require("H3: the holder checks its lease first", is_valid(t))


def act_alone(t: Term, v: Voter, p: Pin) -> None:
    act_as_holder(t)
    require("P1: only the own voter", host[v] == holder[t])
    require("P1: only in a manual pair or under a pin", manual[()] or relied_on[p])
    require("P5: only in the pinned term", manual[()] or pin_term[p] == t)


# Proposals


def close_proposals(n: Node) -> None:
    for c in every(Ballot):
        if owner[c] == n:
            is_open[c] = False


@action
def begin(b: Ballot) -> None:
    """A candidate has one proposal at a time. Its ballots need not increase, because it can restart."""
    require("the ballot is new", b != NO_BALLOT and not begun[b] and is_candidate[owner[b]])
    close_proposals(owner[b])
    begun[b] = True
    is_open[b] = True
    for p in every(Pin):
        if complete[p]:
            follows_echoes[p, b] = True


def propose(b: Ballot, base: Ballot) -> None:
    require("a ballot has one value", is_open[b] and not proposed[b])
    require("its origin", all(builds_on[b, c] == (c == base or builds_on[base, c]) for c in every(Ballot)))
    proposed[b] = True
    named[term[b]] = True
    if floor[()] < b:
        timely[b] = True
        for c in every(Ballot):
            if base < c < b:
                skipped[c] = True


def propose_with_majority(b: Ballot, base: Ballot, q: Quorum) -> None:
    count_majority(q)
    require("P3: phase 1 includes the pinned voter", keeps_promises(owner[b], q))
    require("a reported value", any(member[q, v] and promise_reply[v, b, base] for v in every(Voter)))
    require(
        "the newest value of a majority",
        all(any(a <= base and promise_reply[v, b, a] for a in every(Ballot)) for v in every(Voter) if member[q, v]),
    )
    propose(b, base)
    for c in every(Ballot):
        if floor[()] < b and base < c < b:
            skipped_by[c, q] = True


def propose_term(b: Ballot, base: Ballot, q: Quorum) -> None:
    require("a new term", not named[term[b]])
    require("a higher epoch", base == NO_BALLOT or epoch[term[base]] < epoch[term[b]])
    propose_with_majority(b, base, q)


@action
def bid(b: Ballot, base: Ballot, q: Quorum) -> None:
    require("a bid names its proposer", owner[b] == holder[term[b]])
    propose_term(b, base, q)


@action
def hand_over(b: Ballot, base: Ballot, q: Quorum) -> None:
    t = term[base]
    require("the holder has stopped", base != NO_BALLOT and owner[b] == holder[t] and acquired[t] and ended[t])
    propose_term(b, base, q)
    is_handover[b] = True


def continue_term(b: Ballot, base: Ballot) -> None:
    require("the holder's own term", base != NO_BALLOT and term[base] == term[b] and owner[b] == holder[term[b]])


@action
def refresh(b: Ballot, base: Ballot, q: Quorum) -> None:
    act_as_holder(term[b])
    continue_term(b, base)
    propose_with_majority(b, base, q)


@action
def refresh_alone(b: Ballot, base: Ballot, v: Voter, p: Pin) -> None:
    act_alone(term[b], v, p)
    continue_term(b, base)
    require("the voter's value", promise_reply[v, b, base])
    propose(b, base)
    solo_top[()] = max(solo_top[()], b)
    solo_voter[()] = v
    for c in every(Ballot):
        if base < c < b:
            skipped_alone[c] = True


@action
def learn(b: Ballot, q: Quorum) -> None:
    count_majority(q)
    require("P3: phase 2 includes the pinned voter", keeps_promises(owner[b], q))
    require("a majority accepted", proposed[b] and all(voted[v, b] for v in every(Voter) if member[q, v]))
    learned_by[b, q] = True


def choose(b: Ballot, q: Quorum) -> None:
    """The node is the holder now, so it has discarded the replies for its other terms (H2)."""
    t = term[b]
    chosen[b] = True
    floor[()] = b
    floor_quorum[()] = q
    close_proposals(holder[t])
    for v in every(Voter):
        for c in every(Ballot):
            if holder[term[c]] == holder[t] and term[c] != t:
                grants[v, c] = False


@action
def acquire(b: Ballot, r: Quorum, q: Quorum) -> None:
    """Starts a term with the grants of `q`. A successor's renewals need not include the pinned voter (H14)."""
    t = term[b]
    count_majority(q)
    require("the term is waiting", proposed[b] and not acquired[t] and (is_handover[b] or learned_by[b, r]))
    require("one term at a time", all(ended[u] for u in every(Term) if acquired[u] and holder[u] == holder[t]))
    require("H2: the first lease is still valid", all(grants[v, b] for v in every(Voter) if member[q, v]))
    choose(b, q)
    acquired[t] = True
    lease[t, q] = True
    active_pin[()] = NO_PIN


def finish_refresh(b: Ballot) -> None:
    require("the holder's open refresh", is_open[b] and proposed[b] and owner[b] == holder[term[b]])


@action
def learn_refresh(b: Ballot, q: Quorum) -> None:
    act_as_holder(term[b])
    finish_refresh(b)
    learn(b, q)
    choose(b, q)
    for p in every(Pin):
        if pin_term[p] == term[b] and not relied_on[p]:
            spread[p] = True


@action
def learn_alone(b: Ballot, v: Voter, p: Pin) -> None:
    act_alone(term[b], v, p)
    finish_refresh(b)
    require("the voter accepted", voted[v, b])
    chosen[b] = True
    is_open[b] = False
    solo_top[()] = max(solo_top[()], b)
    solo_voter[()] = v


# Leases


@action
def publish(t: Term, q: Quorum) -> None:
    act_as_holder(t)
    require(
        "a majority granted",
        all(any(grants[v, b] and term[b] == t for b in every(Ballot)) for v in every(Voter) if member[q, v]),
    )
    lease[t, q] = True


@action
def publish_alone(b: Ballot, v: Voter, p: Pin) -> None:
    act_alone(term[b], v, p)
    require("the voter granted", grants[v, b])
    solo_lease[b] = True
    solo_voter[()] = v


@action
def expire(b: Ballot) -> None:
    solo_lease[b] = False


@action
def stop(t: Term) -> None:
    ended[t] = True


# Pins


@action
def issue(p: Pin) -> None:
    require("the pin is new", p != NO_PIN and not issued[p])
    require("one version at a time", all(replaced[o] for o in every(Pin) if issued[o] and pin_term[o] == pin_term[p]))
    issued[p] = True


@action
def store(p: Pin, n: Node) -> None:
    """The code is bound earlier, and drops its open proposal. Safety needs neither."""
    stored[p, n] = True


@action
def echo(p: Pin, n: Node) -> None:
    require("P3: only a stored pin is sent", stored[p, n])
    echoed[p, n] = True


@action
def collect(p: Pin) -> None:
    require("P4: every candidate has sent the pin", all(echoed[p, n] for n in every(Node) if is_candidate[n]))
    complete[p] = True


@action
def take_effect(p: Pin, b: Ballot, q: Quorum) -> None:
    require("the holder's current pin", issued[p] and not replaced[p] and pin_term[p] == term[b] and complete[p])
    require("P4: the refresh began after the echoes", follows_echoes[p, b])
    learn_refresh(b, q)
    effective[p] = True
    active_pin[()] = p


@action
def rely(p: Pin) -> None:
    """Follows `take_effect`, or a restart that finds the reliance still stored."""
    require("P4: a refresh was chosen", effective[p])
    require("P5: only the stored version is resumed", not replaced[p])
    relied_on[p] = True
    spread[p] = False


@action
def stop_relying(p: Pin) -> None:
    relied_on[p] = False


@action
def unpin(p: Pin) -> None:
    """The next version has become durable on the holder."""
    require("P6: a majority has the holder's value", spread[p])
    require("P6: solo grants have expired", not any(solo_lease[b] and term[b] == pin_term[p] for b in every(Ballot)))
    replaced[p] = True
    if active_pin[()] == p:
        active_pin[()] = NO_PIN


@action
def supersede(p: Pin, t: Term) -> None:
    require("P6: only a later holder ends the promise", acquired[t] and epoch[pin_term[p]] < epoch[t])
    replaced[p] = True
