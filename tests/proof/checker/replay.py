"""Executes the specification along a trace from `tests/sim/lease/recorder.rs`, and fails at a step that it does not allow.

A trace has the messages that were sent, but not their delivery. The replay therefore looks for a quorum that justifies
each decision, and applies a release or a majority's acceptance as soon as the specification permits.
"""

import json
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any

from spec import protocol as s
from spec.language import Refused, every, require, reset

from checker.clocks import real_duration
from checker.execution import add_ballot, add_list, add_term, violations
from checker.induction import PROTOCOL

# A ballot is [counter, node, nonce], and a term is [holder, incarnation, epoch].
Triple = list[int]
Step = list[Any]


class RegisterLost(Exception):
    """A voter has recovered a state that it could not have reached with its register. The proof does not cover V8."""


class Mismatch(Exception):
    """The specification does not allow a step of the trace."""


def number(triple: Triple) -> int:
    """Encodes a ballot or term, and preserves the order."""
    return triple[0] << 256 | triple[1] << 128 | triple[2]


def justify(action: Callable[..., None], choices: Iterable[tuple[int, ...]]) -> None:
    """Takes the action with the first arguments that it allows."""
    reasons = set()
    for arguments in choices:
        try:
            return action(*arguments)
        except Refused as refusal:
            reasons.add(str(refusal))
    raise Refused("; ".join(sorted(reasons)) or f"nothing justifies {action.__name__}")


class Replay:
    """Has one method for each kind of step."""

    def __init__(self, trace: list[Step]) -> None:
        self.quorums: dict[int, list[int]] = {}
        self.members: dict[int, list[int]] = {}  # nodes by generation
        self.additions: Counter[int] = Counter()
        self.joined: set[int] = set()
        self.ballot_lists: dict[int, int] = {}
        self.bases: dict[int, set[int]] = {}
        self.rounds: dict[tuple[int, int], tuple[int, int]] = {}  # list and term by node and round
        self.values: dict[int, tuple[Triple, list[int] | None]] = {}
        self.first_ballots: dict[int, int] = {}
        self.last_chosen: dict[int, int] = {}  # ballot by term
        self.current_terms: dict[int, int] = {}
        self.ack_sets: dict[int, list[int] | None] = {}
        self.define_constants(trace)

    def define_constants(self, trace: list[Step]) -> None:
        reset()
        add_ballot(s.NO_BALLOT, s.NOBODY)
        nodes = {step[2] for step in trace if step[1] == "power"}
        for step in trace:
            match step:
                case [_, "prepare", ballot, _]:
                    s.owner[number(ballot)] = ballot[1]
                case [_, "proposal", ballot, term, in_sync, _] if number(ballot) not in self.values:
                    self.values[number(ballot)] = (term, in_sync)
                    add_term(number(term), term[0], term[2])
                    # D0: without data, every node is in sync.
                    add_ballot(number(ballot), ballot[1], number(term), nodes if in_sync is None else in_sync)

    def voter(self, node: int) -> int:
        """A node that is removed and added again is another voter."""
        return self.additions[node] << 64 | node

    def deliver_release(self, v: int) -> None:
        if s.released[s.term[s.accepted[v]]]:
            s.end_grant(v)

    def check_ack_sets(self) -> None:
        for node, ack_set in self.ack_sets.items():
            if ack_set is not None:
                b = self.last_chosen[self.current_terms[node]]
                require("D1: every possible member", all(n in ack_set for n in every(s.Node) if s.awaited[b, n]))

    def on_list(self, name: int, low: int, high: int, nodes: list[int]) -> None:
        known = self.members.get(high - 1, []) + self.members.get(high, [])
        self.additions.update(node for node in nodes if node not in known)
        self.members[high] = nodes
        self.quorums[name] = list(add_list(name, low, high, [self.voter(node) for node in nodes]).values())
        require("C1: majorities intersect", not violations(PROTOCOL, "axiom"))

    def on_prepare(self, ballot: Triple, voters: int) -> None:
        require("a ballot has one list", self.ballot_lists.setdefault(number(ballot), voters) == voters)

    def on_promised(self, node: int, ballot: Triple, accepted: Triple) -> None:
        v = self.voter(node)
        b = number(ballot)
        require("a promise reports the register", s.accepted[v] == number(accepted))
        self.deliver_release(v)
        s.promise(v, self.ballot_lists[b], b)
        self.bases.setdefault(b, set()).add(s.accepted[v])

    def on_proposal(self, ballot: Triple, term: Triple, in_sync: list[int] | None, active: bool) -> None:
        b = number(ballot)
        require("a ballot has one value", self.values[b] == (term, in_sync))
        if s.proposed[b]:
            return
        if s.owner[b] != term[0]:
            action = s.hand_over
            if not active:
                s.stop(s.owner[b])
        else:
            action = s.refresh if s.named[s.term[b]] else s.bid
        justify(action, ((b, base, q) for base in self.bases.get(b, ()) for q in self.quorums[self.ballot_lists[b]]))
        self.first_ballots.setdefault(s.term[b], b)

    def on_accepted(self, node: int, ballot: Triple, lease: int) -> None:
        b = number(ballot)
        voters = self.ballot_lists[b]
        self.deliver_release(self.voter(node))
        s.accept(self.voter(node), voters, b, s.now() + real_duration(lease))
        if s.owner[b] != s.holder[s.term[b]]:
            return  # A handover is decided when the successor publishes its lease.
        try:
            justify(s.learn, ((b, q) for q in self.quorums[voters]))
        except Refused:
            return  # No majority has accepted yet.
        self.last_chosen[s.term[b]] = max(b, self.last_chosen.get(s.term[b], b))

    def on_renewal(self, term: Triple, round_number: int, voters: int) -> None:
        self.rounds[term[0], round_number] = (voters, number(term))

    def on_renewed(self, node: int, holder: int, round_number: int, lease: int) -> None:
        s.renew(self.voter(node), *self.rounds[holder, round_number], s.now() + real_duration(lease))

    def on_published(self, term: Triple, end: int) -> None:
        t = self.current_terms[term[0]] = number(term)
        b = self.first_ballots.get(t, s.NO_BALLOT)
        quorums = sorted(every(s.Quorum), reverse=True)
        if not s.acquired[t]:
            try:
                justify(s.confirm, ((b, q) for q in quorums))
            except Refused:
                justify(s.learn, ((b, q) for q in quorums))
            self.last_chosen[t] = b
        justify(s.publish, ((b, q, end) for q in quorums))
        if not s.promoted[t]:
            s.promote(b)

    def on_awaits(self, node: int, ack_set: list[int] | None) -> None:
        self.ack_sets[node] = ack_set

    def on_release(self, term: Triple, active: bool) -> None:
        if not active and not s.ended[number(term)]:
            s.stop(term[0])
        s.release(number(term))

    def on_power(self, node: int) -> None:
        s.stop(node)

    def on_fenced(self, node: int, incarnation: int) -> None:
        s.stop(node)
        for term, _ in self.values.values():
            if term[:2] == [node, incarnation] and s.named[number(term)]:
                s.fence(number(term))

    def on_register(self, node: int, promised: Triple, accepted: Triple, voters: int) -> None:
        v = self.voter(node)
        if (s.promised[v], s.accepted[v]) != (number(promised), number(accepted)):
            self.deliver_release(v)
            s.adopt(v, number(promised), number(accepted))
        g = s.low[voters]
        if s.entered[v] < g:
            old = [q for q in every(s.Quorum) if s.high[s.list_of[q]] == g - 1]
            if any(s.member[q, v] for q in old) and not s.sealed[v, g - 1]:
                s.seal(v, g - 1)  # C6: an old voter has joined the new list directly.
            justify(s.enter, ((v, g, q) for q in old))
        is_sealed = g < s.high[voters]
        if is_sealed and not s.sealed[v, g]:
            s.seal(v, g)
        require("a phase never goes back", s.entered[v] == g and s.sealed[v, g] == is_sealed)

    def on_rebooted(self, node: int, promised: Triple, accepted: Triple, voters: int) -> None:
        self.on_register(node, promised, accepted, voters)
        v = self.voter(node)
        self.joined.add(v)
        s.reboot(v, max(s.grant_end[v], s.quarantine_end[v]))

    def on_joined(self, node: int, promised: Triple, accepted: Triple, voters: int) -> None:
        try:
            self.on_rebooted(node, promised, accepted, voters)
        except Refused as refusal:
            if self.voter(node) in self.joined:
                raise RegisterLost from refusal
            raise


def replay(trace: list[Step]) -> int:
    """Returns the number of steps that were checked, which is all of them unless a register was lost."""
    state = Replay(trace)
    for index, (time, kind, *arguments) in enumerate(trace):
        try:
            if time != s.now():
                state.check_ack_sets()
                s.wait(time)
            getattr(state, f"on_{kind}")(*arguments)
        except RegisterLost:
            return index
        except Refused as refusal:
            raise Mismatch(f"line {index + 1}, {json.dumps(trace[index])}, violates: {refusal}") from refusal
    return len(trace)
