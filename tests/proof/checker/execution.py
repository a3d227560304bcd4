"""Provides the constants for executing the specification, and evaluates statements in the current state."""

from collections.abc import Iterable, Sequence
from itertools import combinations, product
from types import ModuleType

from spec import protocol as s
from spec.language import every, universe

from checker.translation import marked, parameters


def add_list(name: int, low: int, high: int, voters: Sequence[int]) -> dict[tuple[int, ...], int]:
    """Defines a voter list, and returns its quorums by their members."""
    universe[s.List].add(name)
    universe[s.Generation] |= {low, high}
    universe[s.Voter].update(voters)
    s.low[name] = low
    s.high[name] = high
    majorities = combinations(voters, len(voters) // 2 + 1)
    quorums = {members: q for q, members in enumerate(majorities, len(universe[s.Quorum]))}
    for members, q in quorums.items():
        universe[s.Quorum].add(q)
        s.list_of[q] = name
        s.some_member[q] = members[0]
        s.member.update({(q, v): True for v in members})
    return quorums


def add_term(t: int, holder: int, epoch: int) -> None:
    universe[s.Term].add(t)
    s.holder[t] = holder
    s.epoch[t] = epoch


def add_ballot(b: int, owner: int, term: int = 0, in_sync: Iterable[int] = ()) -> None:
    universe[s.Ballot].add(b)
    universe[s.Node].add(owner)
    s.owner[b] = owner
    s.term[b] = term
    for n in in_sync:
        universe[s.Node].add(n)
        s.in_sync[b, n] = True


def violations(module: ModuleType, kind: str) -> list[str]:
    """Returns the axioms, invariants or theorems of `module` that are false."""

    def holds(name: str) -> bool:
        choices = product(*(every(getattr(s, it.sort)) for it in parameters(name)))
        return all(getattr(module, name)(*arguments) for arguments in choices)

    return [name for name in marked(module, kind) if not holds(name)]
