"""Generates the proof obligations and decides them with Z3."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from itertools import product
from types import ModuleType

import z3  # type: ignore
from spec import consensus, disk, disk_safety, leases, pin, pin_safety, protocol, replicas, takeover, takeover_safety
from spec.language import Constant

from checker.logic import TRUE, Expression, declare, declare_small_sorts, declare_sorts, formula, is_decidable, quantify
from checker.translation import Specification, SymbolicState, marked

TIMEOUT_SECONDS = 60
PROTOCOL = Specification(
    protocol,
    [consensus, leases, replicas],
    {"Write": 1, "Quorum": 2, "Voter": 2, "List": 2, "Generation": 2, "Ballot": 4, "Term": 3, "Node": 3},
)
PIN = Specification(
    pin, [pin_safety], {"Pin": 2, "Quorum": 2, "Voter": 2, "Ballot": 4, "Term": 2, "Node": 2, "EpochRank": 2}
)
DISK = Specification(disk, [disk_safety], {"Instance": 2, "Cycle": 2, "Counter": 3, "Ballot": 3, "Term": 2, "Node": 2})
TAKEOVER = Specification(takeover, [takeover_safety], {"Ballot": 4, "Quorum": 2, "Voter": 2, "Rank": 2, "EpochRank": 3})
SPECIFICATIONS = {spec.name: spec for spec in (PROTOCOL, PIN, DISK, TAKEOVER)}


def solve(name: str, script: str) -> z3.ModelRef | None:
    """Returns a model, or None if there is none. A new context makes the search independent of earlier queries."""
    solver = z3.SimpleSolver(ctx=z3.Context())
    solver.set(timeout=TIMEOUT_SECONDS * 1000)
    solver.from_string(script)
    result = solver.check()
    if result == z3.unknown:
        raise TimeoutError(f"Z3 could not decide whether {name}: {solver.reason_unknown()}")
    return solver.model() if result == z3.sat else None


@cache
def any_state(spec: Specification) -> SymbolicState:
    return SymbolicState(spec)


@cache
def closed(statement: str, state: SymbolicState) -> Expression:
    variables = state.spec.parameters(statement)
    return quantify("forall", variables, state.call(statement, variables))


@cache
def tables_of(spec: Specification, statement: str) -> set[str]:
    state = SymbolicState(spec)
    state.call(statement, spec.parameters(statement))
    return state.tables_read


def assume(spec: Specification, statement: str, constants: tuple[Expression, ...]) -> list[Expression]:
    """Returns the statement or, if it is outside the decidable fragment, its instances for `constants`."""
    before = any_state(spec)
    if is_decidable(closed(statement, before), spec.sorts):
        return [closed(statement, before)]
    terms = list(constants)
    for term in terms:
        for name, table in spec.tables.items():
            if isinstance(table, Constant) and table.sorts[:-1] == [term.sort]:
                terms.append(Expression(name, table.sorts[-1], (term,)))
    choices = [[term for term in terms if term.sort == variable.sort] for variable in spec.parameters(statement)]
    return [before.call(statement, arguments) for arguments in product(*choices)]


@dataclass
class Obligation:
    """The claim that `goal` holds in `state`, given statements about the states before and after the step."""

    name: str
    goal: str
    state: SymbolicState
    arguments: tuple[Expression, ...]
    before: list[str]
    after: list[str]

    def counterexample(self, without: str | None, small: bool) -> z3.ModelRef | None:
        goal = self.state.call(self.goal, self.state.spec.parameters(self.goal))
        return self.find(formula("not", goal), without, small)

    def has_consistent_premises(self) -> bool:
        """Contradictory premises would prove any goal."""
        return self.find(TRUE, without=None, small=True) is not None

    def find(self, wanted: Expression, without: str | None, small: bool) -> z3.ModelRef | None:
        """Returns a model of the premises in which `wanted` holds."""
        spec = self.state.spec
        constants = self.arguments + spec.parameters(self.goal)
        facts = [fact for statement in spec.axioms + self.before for fact in assume(spec, statement, constants)]
        facts += [closed(statement, self.state) for statement in self.after]
        facts += [fact for name, fact in self.state.requirements if without not in (name, name.split(":")[0])]
        facts.append(wanted)
        assert all(is_decidable(it, spec.sorts) for it in facts), f"`{self.name}` is outside the decidable fragment"
        script = declare_small_sorts(spec.small_sizes) if small else declare_sorts(spec.sorts)
        script += [declare(name, table.sorts, spec.sorts) for name, table in spec.tables.items()]
        script += [declare(it.head, [it.sort], spec.sorts) for it in constants] + self.state.definitions
        return solve(self.name, "\n".join(script + [f"(assert {fact.text})" for fact in facts]))


def select(layer: ModuleType, goal: str, premises: list[str]) -> list[str]:
    """Returns the premises without the invariants that the layer's `USES` leaves out for `goal`."""
    uses = getattr(layer, "USES", {})
    unused = set(marked(layer, "invariant")) - {goal, *uses[goal].split()} if goal in uses else set()
    return [it for it in premises if it not in unused]


def obligations(spec: Specification) -> Iterator[Obligation]:
    """The first layer is proven on its own. The others can therefore use it both before and after a step."""
    before = any_state(spec)
    first = spec.layers[0]
    initial = SymbolicState(spec)
    initial.initialize()
    for layer in spec.layers:
        lemmas = [] if layer is first else marked(first, "theorem")
        inherited = [] if layer is first else marked(first, "invariant")
        invariants = marked(layer, "invariant")
        wanted = getattr(layer, "INSTANTIATES", ())
        known = [it for it in inherited if it in wanted or is_decidable(closed(it, before), spec.sorts)]
        known += lemmas + invariants
        for goal in invariants:
            yield Obligation(f"{goal} holds initially", goal, initial, (), [], [])
        for action in spec.actions:
            premises = known
            for goal in marked(layer, "lemma"):
                if goal.startswith(f"{action}_"):
                    yield Obligation(f"{goal} follows", goal, before, (), select(layer, goal, premises), [])
                    premises = [*premises, goal]
            state = SymbolicState(spec)
            state.call(action, spec.parameters(action))
            for goal in invariants:
                if tables_of(spec, goal) & state.versions.keys():
                    arguments = spec.parameters(action)
                    used = select(layer, goal, premises)
                    yield Obligation(f"{action} preserves {goal}", goal, state, arguments, used, lemmas)
        for goal in marked(layer, "theorem"):
            yield Obligation(f"{goal} follows", goal, before, (), known, [])
            known = [*known, goal]
