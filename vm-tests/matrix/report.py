"""Writes the results into the manual."""

from __future__ import annotations

from dataclasses import dataclass

from cluster import REPO

from . import workload
from .faults import FAULTS

PAGE = REPO / "docs/matrix.md"
BEGIN, END = "<!-- begin results -->\n", "<!-- end results -->\n"
EXTRA = "extra"
COLUMNS = [*FAULTS, EXTRA]


@dataclass(frozen=True)
class Result:
    failure: str = ""
    outage: float | None = None

    def __str__(self) -> str:
        if self.failure:
            return f"**{self.failure}**"
        return "pass" if self.outage is None else f"{self.outage:.1f}"


def table_row(cells: list[str]) -> str:
    return f"| {' | '.join(cells)} |\n"


def update_page(results: dict[str, dict[str, Result]]) -> None:
    """Replaces the rows of the workloads that ran, and keeps the others."""
    head, _, rest = PAGE.read_text().partition(BEGIN)
    previous, _, tail = rest.partition(END)
    headings = ["Workload", *(column.replace("-", " ").capitalize() for column in COLUMNS)]
    rows = [table_row(headings), table_row(["---"] * len(headings))]
    for name in workload.names():
        link = f"(guides/{name}.md)"
        if name in results:
            cells = [str(results[name].get(column, "")) for column in COLUMNS]
            rows.append(table_row([f"[{workload.load(name).title}]{link}", *cells]))
        else:
            rows += [row for row in previous.splitlines(keepends=True) if link in row]
    PAGE.write_text(f"{head}{BEGIN}\n{''.join(rows)}\n{END}{tail}")
