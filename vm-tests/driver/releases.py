"""Looks up releases in the table in docs/internals/formats.md."""

import re
from pathlib import Path

TABLE = Path(__file__).resolve().parents[2] / "docs/internals/formats.md"


def commit_of(version: str) -> str:
    """Returns the commit of a release."""
    row = re.search(rf"^\| {re.escape(version)} \| ([0-9a-f]{{7,40}}) \|$", TABLE.read_text(encoding="utf-8"), re.MULTILINE)
    if row is None:
        raise LookupError(f"{TABLE} lists no release {version}")
    return row[1]
