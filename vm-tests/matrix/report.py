"""Writes the results into the manual."""

from __future__ import annotations

from dataclasses import dataclass

from cluster import REPO

from . import workload
from .faults import FAULTS

PAGE = REPO / "docs/matrix.md"
BEGIN, END = "<!-- begin results -->\n", "<!-- end results -->\n"
COLUMNS = [*FAULTS, workload.EXTRA]
# One workload for each mechanism: an address, a volume, the database adapters, kernel state, a container and the quorum disk.
REPRESENTATIVES = {"nginx", "postgresql", "postgresql-replication", "mariadb-replication", "valkey-replication", "wireguard", "podman", "quorum-disk"}


def default_trials(name: str) -> list[str]:
    return COLUMNS if name in REPRESENTATIVES else ["switchover", "power-cut", workload.EXTRA]


@dataclass(frozen=True)
class Result:
    failure: str = ""
    outage: float | None = None

    def __str__(self) -> str:
        if self.failure:
            return f"**{self.failure}**"
        return "pass" if self.outage is None else f"{self.outage:.1f}"


NOT_RUN = Result("not run")


def table_row(cells: list[str]) -> str:
    return f"| {' | '.join(cells)} |\n"


def row_cells(row: str) -> list[str]:
    return [cell.strip() for cell in row.split("|")[1:-1]]


def update_page(name: str, results: dict[str, Result]) -> None:
    """Replaces the cells of the trials that ran, and keeps the others."""
    head, _, rest = PAGE.read_text().partition(BEGIN)
    previous, _, tail = rest.partition(END)
    headings = ["Workload", *(column.replace("-", " ").capitalize() for column in COLUMNS)]
    previous_columns = [heading.replace(" ", "-").lower() for heading in row_cells(previous.strip().partition("\n")[0])]
    rows = [table_row(headings), table_row(["---"] * len(headings))]
    for listed in workload.names():
        spec, link = workload.load(listed), f"(guides/{listed}.md)"
        cells = {column: str(NOT_RUN) if spec.has_trial(column) and column in default_trials(listed) else "" for column in COLUMNS}
        if row := next((row for row in previous.splitlines() if link in row), None):
            cells |= {column: cell for column, cell in zip(previous_columns, row_cells(row), strict=False) if column in cells and cell != str(NOT_RUN)}
        if listed == name:
            cells |= {column: str(result) for column, result in results.items()}
        rows.append(table_row([f"[{spec.title}]{link}", *cells.values()]))
    PAGE.write_text(f"{head}{BEGIN}\n{''.join(rows)}\n{END}{tail}")
