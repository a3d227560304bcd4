"""First-order formulas, their SMT-LIB text, and the test for the decidable fragment.

In that fragment, every function and every existential quantifier leads from earlier sorts to a later one. A formula
then has finitely many ground terms. Times and epochs are numbers, which are compared but never quantified.
"""

from dataclasses import dataclass
from functools import cached_property
from itertools import combinations

BUILT_IN = {"bool": "Bool", "Epoch": "Int", "Time": "Real"}
ORDERED = ["Generation", "Counter", "Ballot", "Rank", "EpochRank"]


@dataclass(frozen=True)
class Expression:
    head: str
    sort: str
    arguments: tuple["Expression", ...] = ()
    bound: tuple["Expression", ...] = ()

    @cached_property
    def text(self) -> str:
        parts = [binders(self.bound)] if self.bound else []
        parts += [argument.text for argument in self.arguments]
        return f"({self.head} {' '.join(parts)})" if parts else self.head

    @cached_property
    def has_quantifier(self) -> bool:
        return bool(self.bound) or any(argument.has_quantifier for argument in self.arguments)


TRUE = Expression("true", "bool")


def sort_name(sort: str) -> str:
    return BUILT_IN.get(sort, f"{sort}_")


def binders(variables: tuple[Expression, ...]) -> str:
    return "(" + " ".join(f"({variable.head} {sort_name(variable.sort)})" for variable in variables) + ")"


def zero(sort: str) -> Expression:
    return Expression({"bool": "false", "Epoch": "0", "Time": "0.0"}.get(sort, f"zero_{sort}"), sort)


def formula(head: str, *arguments: Expression) -> Expression:
    return Expression(head, "bool", arguments)


def quantify(head: str, variables: tuple[Expression, ...], body: Expression) -> Expression:
    assert not any(variable.sort in BUILT_IN for variable in variables), "numbers cannot be quantified"
    return Expression(head, "bool", (body,), variables) if variables else body


def conditional(condition: Expression, then: Expression, otherwise: Expression) -> Expression:
    return Expression("ite", then.sort, (condition, then, otherwise))


def at_most(left: Expression, right: Expression) -> Expression:
    return formula("<=" if left.sort in BUILT_IN else f"at_most_{left.sort}", left, right)


def is_decidable(expression: Expression, order: list[str], positive: bool = True, outer: int = -1) -> bool:
    """`outer` is the rank of the last sort that is universally quantified around the expression."""
    if not expression.has_quantifier:
        return True
    if expression.bound:
        ranks = [order.index(variable.sort) for variable in expression.bound]
        if (expression.head == "forall") == positive:
            outer = max(outer, *ranks)
        elif min(ranks) <= outer:
            return False
    elif expression.head == "not":
        positive = not positive
    elif expression.head not in ("and", "or"):
        return False
    return all(is_decidable(argument, order, positive, outer) for argument in expression.arguments)


def declare(name: str, sorts: list[str], order: list[str]) -> str:
    *arguments, result = sorts
    assert all(order.index(sort) < order.index(result) for sort in arguments), f"{name} leads to an earlier sort"
    return f"(declare-fun {name} ({' '.join(map(sort_name, arguments))}) {sort_name(result)})"


def declare_sorts(order: list[str]) -> list[str]:
    """Declares the sorts. An ordered one has a total order that starts at zero."""
    lines = []
    for sort in order:
        name = sort_name(sort)
        if sort not in BUILT_IN:
            lines += [f"(declare-sort {name} 0)", declare(zero(sort).head, [sort], order)]
        if sort in ORDERED:
            le = f"at_most_{sort}"
            lines += [
                declare(le, [sort, sort, "bool"], order),
                f"(assert (forall ((x {name})) ({le} {zero(sort).head} x)))",
                f"(assert (forall ((x {name}) (y {name})) (or ({le} x y) ({le} y x))))",
                f"(assert (forall ((x {name}) (y {name})) (=> (and ({le} x y) ({le} y x)) (= x y))))",
                f"(assert (forall ((x {name}) (y {name}) (z {name})) (=> (and ({le} x y) ({le} y z)) ({le} x z))))",
            ]
    return lines


def declare_small_sorts(sizes: dict[str, int]) -> list[str]:
    """Declares sorts with a few elements. Z3 finds counterexamples much faster in them, but they prove nothing."""
    lines = []
    for sort, size in sizes.items():
        name = sort_name(sort)
        elements = [zero(sort).head, *(f"{sort}{i}" for i in range(1, size))]
        lines.append(f"(declare-datatypes () (({name} {' '.join(elements)})))")
        if sort in ORDERED:
            pairs = " ".join(f"(and (= x {x}) (= y {y}))" for x, y in combinations(elements, 2))
            lines.append(f"(define-fun at_most_{sort} ((x {name}) (y {name})) Bool (or (= x y) {pairs}))")
    return lines
