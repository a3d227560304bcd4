"""The lease protocol of one group. Requirements carry the labels of docs/internals/protocol.md.

A message stays available for ever once it is sent, so it can be lost, delayed, reordered or duplicated. Prepare and
renewal requests can arrive at any time, and so need no state. All times are real times; `checker/clocks.py` relates
them to drifting clocks. State that is marked as history exists only for the proof.
"""

from typing import NewType

from spec.language import Constant, State, action, axiom, every, implies, require

# Functions lead only from earlier to later sorts, which keeps the logic decidable.
Write = NewType("Write", int)
Quorum = NewType("Quorum", int)  # a majority of one voter list
Voter = NewType("Voter", int)
List = NewType("List", int)
Generation = NewType("Generation", int)  # of the voter list
Ballot = NewType("Ballot", int)
Term = NewType("Term", int)  # a holder, an incarnation and an epoch
Node = NewType("Node", int)
Epoch = NewType("Epoch", int)
Time = NewType("Time", int)

NO_BALLOT = Ballot(0)
NOBODY = Node(0)
NEVER = Time(0)

# A ballot is proposed at most once, so it also stands for its value: a term and an in-sync set.
owner = Constant(Ballot, Node)
term = Constant(Ballot, Term)
in_sync = Constant(Ballot, Node, bool)
holder = Constant(Term, Node)
epoch = Constant(Term, Epoch)
written_in = Constant(Write, Term)

# A joint list spans two generations. For any other list, `low` and `high` are equal.
low = Constant(List, Generation)
high = Constant(List, Generation)
list_of = Constant(Quorum, List)
member = Constant(Quorum, Voter, bool)
some_member = Constant(Quorum, Voter)

clock = State(Time)

# A voter's disk.
promised = State(Voter, Ballot)
accepted = State(Voter, Ballot)
entered = State(Voter, Generation)
sealed = State(Voter, Generation, bool)

# A voter's memory.
grantee = State(Voter, Term)
grant_end = State(Voter, Time)
quarantine_end = State(Voter, Time)

# Messages from voters. A reply counts only for the list that its request named.
promise_reply = State(Voter, List, Ballot, Ballot, bool)  # the promised and the accepted ballot
accept_reply = State(Voter, List, Ballot, bool)
renew_reply = State(Voter, List, Term, bool)  # only those that report no promise to the holder
granted = State(Voter, List, Term, Time)  # the latest end of a lease in those replies
sealed_promised = State(Voter, Generation, Ballot)  # the oldest register that a transfer can read
sealed_accepted = State(Voter, Generation, Ballot)

# Candidates and their messages.
proposed = State(Ballot, bool)
starts_term = State(Ballot, bool)
chosen = State(Ballot, bool)
named = State(Term, bool)
acquired = State(Term, bool)
ended = State(Term, bool)
released = State(Term, bool)
fenced = State(Term, bool)
lease_end = State(Ballot, Quorum, Time)  # by the ballot that started the term
awaited = State(Ballot, Node, bool)  # the union of this ballot's set and the later ones of its term

# Replicas.
on_disk = State(Node, Write, bool)
highest_epoch = State(Node, Epoch)
promoted = State(Term, bool)
served = State(Term, Write, bool)  # the data of this term's primary
confirmed = State(Term, Node, Write, bool)
acknowledged_at = State(Write, Ballot)

# History.
voted = State(Voter, List, Ballot, bool)
overlooked = State(Voter, List, Ballot, bool)  # the voter promised a higher ballot and reported a lower one
skipped = State(Ballot, bool)  # a higher ballot built on a lower one
skipped_by = State(Ballot, Quorum, bool)
chosen_by = State(Ballot, Quorum, bool)
copied = State(Node, Write, bool)
lost_at = State(Write, Ballot)  # the first promotion in a later epoch that lacked the write


def now() -> Time:
    return clock[()]


def precedes(q: Quorum, g: Generation) -> bool:
    return high[list_of[q]] < g


@axiom
def quorums_are_well_formed(q: Quorum) -> bool:
    return member[q, some_member[q]] and low[list_of[q]] <= high[list_of[q]]


@axiom
def quorums_of_a_generation_intersect(q: Quorum, r: Quorum) -> bool:
    """C1: a majority of a joint list is a majority in both of its generations."""
    return (
        precedes(q, low[list_of[r]])
        or precedes(r, low[list_of[q]])
        or any(member[q, v] and member[r, v] for v in every(Voter))
    )


@action
def wait(until: Time) -> None:
    require("time advances", now() <= until)
    clock[()] = until


# Voters (crates/core/src/voter.rs)


def admit(v: Voter, voters: List) -> None:
    require("C2: a sealed list is not answered", not sealed[v, high[voters]])
    require("C3: a new list needs the transfer", low[voters] <= entered[v])


def excludes(t: Term, end: Time, n: Node) -> bool:
    return now() < end and holder[t] != n and not fenced[t]


def lease_excludes(v: Voter, n: Node) -> bool:
    return excludes(grantee[v], grant_end[v], n)


def quarantine_excludes(v: Voter, n: Node) -> bool:
    return excludes(term[accepted[v]], quarantine_end[v], n)


def may_vote(v: Voter, b: Ballot) -> bool:
    return b == promised[v] or not (lease_excludes(v, owner[b]) or quarantine_excludes(v, owner[b]))


def grant(v: Voter, voters: List, end: Time) -> None:
    """Grants the accepted term a lease. V7: a running node's grant is never shortened."""
    t = term[accepted[v]]
    continues = holder[grantee[v]] == holder[t] and not ended[grantee[v]]
    grant_end[v] = max(grant_end[v], end) if continues else end
    grantee[v] = t
    granted[v, voters, t] = max(granted[v, voters, t], end)
    voted[v, voters, accepted[v]] = True


@action
def promise(v: Voter, voters: List, b: Ballot) -> None:
    admit(v, voters)
    require("V3: no lower promise", promised[v] <= b)
    require("V1: no promise during a lease", not lease_excludes(v, owner[b]))
    require("V2: no promise in quarantine", not quarantine_excludes(v, owner[b]))
    promised[v] = b
    promise_reply[v, voters, b, accepted[v]] = True
    for c in every(Ballot):
        if accepted[v] < c < b:
            overlooked[v, voters, c] = True


@action
def accept(v: Voter, voters: List, b: Ballot, end: Time) -> None:
    admit(v, voters)
    require("the value was proposed", proposed[b])
    require("V3: no value below the promise", promised[v] <= b)
    require("V1b: no value during a lease", may_vote(v, b))
    promised[v] = b
    accepted[v] = b
    accept_reply[v, voters, b] = True
    grant(v, voters, end)


@action
def renew(v: Voter, voters: List, t: Term, end: Time) -> None:
    admit(v, voters)
    require("V4: only the recorded term", accepted[v] != NO_BALLOT and term[accepted[v]] == t)
    require("V4: no promise to another node", promised[v] == accepted[v] or owner[promised[v]] == holder[t])
    if owner[promised[v]] != holder[t]:
        # The voter has promised nothing since the value, so this says as much as a reply to an accept.
        renew_reply[v, voters, t] = True
        accept_reply[v, voters, accepted[v]] = True
    grant(v, voters, end)


@action
def end_grant(v: Voter) -> None:
    require("V1a: only the released term", released[term[accepted[v]]])
    grant_end[v] = NEVER
    quarantine_end[v] = NEVER


@action
def reboot(v: Voter, end: Time) -> None:
    require("V2: quarantine outlasts grants", grant_end[v] <= end and quarantine_end[v] <= end)
    grant_end[v] = NEVER
    quarantine_end[v] = end


# Changing the voters (crates/core/src/membership.rs)


@action
def seal(v: Voter, g: Generation) -> None:
    require("phases are in order", g <= entered[v] and not sealed[v, g])
    require(
        "C2: old grants have expired",
        all(granted[v, voters, t] <= now() for voters in every(List) if high[voters] == g for t in every(Term)),
    )
    sealed[v, g] = True
    sealed_promised[v, g] = promised[v]
    sealed_accepted[v, g] = accepted[v]


@action
def adopt(v: Voter, p: Ballot, a: Ballot) -> None:
    """Writes the register without a reply: in a transfer, on joining, or just before a power failure."""
    require("the register is valid", promised[v] <= p and a <= p and (a == accepted[v] or proposed[a]))
    require("C4: no value below the promise", a == accepted[v] or promised[v] <= a)
    require("C4: no value during a lease", a == accepted[v] or may_vote(v, a))
    require("C4: no promise during a lease", owner[p] == NOBODY or may_vote(v, p))
    promised[v] = p
    accepted[v] = a


@action
def enter(v: Voter, new: Generation, q: Quorum) -> None:
    """Completes a transfer from `q`. A joining voter has that state from peers that have entered (C6)."""
    old = high[list_of[q]]
    require("generations are in order", entered[v] < new and not any(old < g < new for g in every(Generation)))
    require("C3: a majority is sealed", all(sealed[w, old] for w in every(Voter) if member[q, w]))
    require("C4: highest promise", all(sealed_promised[w, old] <= promised[v] for w in every(Voter) if member[q, w]))
    require("C4: newest value", all(sealed_accepted[w, old] <= accepted[v] for w in every(Voter) if member[q, w]))
    entered[v] = new


# Candidates (crates/core/src/lease/)


def propose(b: Ballot, base: Ballot, q: Quorum) -> None:
    require("the ballot is new", b != NO_BALLOT and owner[b] != NOBODY and not proposed[b])
    require("D5: the holder is in sync", in_sync[b, holder[term[b]]])
    require("H1: a reported value", any(member[q, v] and promise_reply[v, list_of[q], b, base] for v in every(Voter)))
    require(
        "H1: the newest value of a majority",
        all(
            any(a <= base and promise_reply[v, list_of[q], b, a] for a in every(Ballot))
            for v in every(Voter)
            if member[q, v]
        ),
    )
    proposed[b] = True
    for c in every(Ballot):
        if base < c < b:
            skipped[c] = True
            skipped_by[c, q] = True
        if c <= b and term[c] == term[b]:
            for n in every(Node):
                if in_sync[b, n]:
                    awaited[c, n] = True


def propose_term(b: Ballot, base: Ballot, q: Quorum) -> None:
    require("H1: a new term", not named[term[b]])
    require("H1: a higher epoch", base == NO_BALLOT or epoch[term[base]] < epoch[term[b]])
    require("D8: no new member", base == NO_BALLOT or all(in_sync[base, n] for n in every(Node) if in_sync[b, n]))
    propose(b, base, q)
    named[term[b]] = True
    starts_term[b] = True


@action
def bid(b: Ballot, base: Ballot, q: Quorum) -> None:
    require("V6: a bid names its proposer", owner[b] == holder[term[b]])
    propose_term(b, base, q)


@action
def hand_over(b: Ballot, base: Ballot, q: Quorum) -> None:
    require("H5: only the holder hands over", base != NO_BALLOT and owner[b] == holder[term[base]])
    require("H5: stop before a handover", ended[term[base]])
    propose_term(b, base, q)


def is_up_to_date(t: Term, n: Node) -> bool:
    """The replica has every write that the primary inherited or acknowledged."""
    return promoted[t] and all(
        confirmed[t, n, w]
        for w in every(Write)
        if served[t, w] and (written_in[w] != t or acknowledged_at[w] != NO_BALLOT)
    )


@action
def refresh(b: Ballot, base: Ballot, q: Quorum) -> None:
    """Proposes the same term again, possibly with another in-sync set."""
    t = term[b]
    require("H8: only the holder refreshes", acquired[t] and not ended[t] and owner[b] == holder[t])
    require("H6: no later term", base != NO_BALLOT and term[base] == t)
    require(
        "D4: a new member is up to date",
        all(is_up_to_date(t, n) for n in every(Node) if in_sync[b, n] and not in_sync[base, n]),
    )
    propose(b, base, q)


def choose(b: Ballot, q: Quorum) -> None:
    chosen[b] = True
    chosen_by[b, q] = True
    acquired[term[b]] = True


@action
def learn(b: Ballot, q: Quorum) -> None:
    require("H1: a majority accepted", all(accept_reply[v, list_of[q], b] for v in every(Voter) if member[q, v]))
    choose(b, q)


@action
def confirm(b: Ballot, q: Quorum) -> None:
    """A successor whose predecessor has not reported `learn` uses renewals, which do not name the accepted ballot."""
    require("the term is waiting", proposed[b] and not acquired[term[b]])
    require("H14: no promise since", all(renew_reply[v, list_of[q], term[b]] for v in every(Voter) if member[q, v]))
    choose(b, q)


@action
def publish(b: Ballot, q: Quorum, end: Time) -> None:
    """Allows the gate to stay open until `end`."""
    require("the term is held", starts_term[b] and chosen[b] and not ended[term[b]])
    require("H2: a majority granted", all(end <= granted[v, list_of[q], term[b]] for v in every(Voter) if member[q, v]))
    lease_end[b, q] = max(lease_end[b, q], end)


@action
def stop(n: Node) -> None:
    """The node has a stop proof or loses power. It takes a new incarnation, so it acts in no term named so far."""
    for t in every(Term):
        if named[t] and holder[t] == n:
            ended[t] = True


@action
def release(t: Term) -> None:
    require("H5: stop before a release", ended[t])
    released[t] = True


@action
def fence(t: Term) -> None:
    require("F1: the proof is true", ended[t])
    fenced[t] = True


# Replicas. These actions ignore leases: a deposed primary may continue for ever.


@action
def promote(b: Ballot) -> None:
    t = term[b]
    n = holder[t]
    require("R3: only a chosen term", chosen[b] and not promoted[t])
    require("D6: no promotion in an old epoch", highest_epoch[n] <= epoch[t])
    promoted[t] = True
    highest_epoch[n] = epoch[t]
    for w in every(Write):
        served[t, w] = on_disk[n, w]
        if lost_at[w] == NO_BALLOT and epoch[written_in[w]] < epoch[t] and not on_disk[n, w]:
            lost_at[w] = b


@action
def write(w: Write) -> None:
    require("R3: only a primary writes", promoted[written_in[w]])
    served[written_in[w], w] = True


@action
def replicate(t: Term, n: Node, w: Write) -> None:
    """Stores a write on a disk, which may be the primary's own, or discards one that the primary lacks."""
    require("R3: only a primary replicates", promoted[t])
    require("D6: no write from an old epoch", highest_epoch[n] <= epoch[t])
    highest_epoch[n] = epoch[t]
    on_disk[n, w] = served[t, w]
    if served[t, w]:
        confirmed[t, n, w] = True
        copied[n, w] = True


@action
def acknowledge(w: Write, b: Ballot) -> None:
    require("D3: a recorded set", chosen[b] and term[b] == written_in[w])
    require("D1: every possible member", all(implies(awaited[b, n], confirmed[term[b], n, w]) for n in every(Node)))
    acknowledged_at[w] = b
