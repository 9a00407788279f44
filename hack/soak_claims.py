"""Finds the soak cases that pages of the manual give as evidence that something is tested."""

import re
from collections.abc import Iterator

# A comment `<!-- soak: NAME... -->` marks a claim whose sentence doesn't name its case.
MENTION = re.compile(r"<!-- soak: ([^>]*?) *-->|(?:\bCASE=|\bsoak cases? `)([a-z0-9][\w-]*)")


def cited_cases(page: str) -> Iterator[tuple[int, str]]:
    """Yields the line number and the name of each case that the page mentions, or lists in a table's column "Case"."""
    column: int | None = None
    for number, line in enumerate(page.splitlines(), 1):
        for marked, named in MENTION.findall(line):
            yield from ((number, name) for name in (marked or named).split())
        cells = [cell.strip() for cell in line.split("|")] if line.startswith("|") else []
        if {"Case", "Tested"} <= set(cells):
            column = cells.index("Case")
        elif not cells:
            column = None
        elif column is not None and not cells[column].startswith("-"):
            # A row without a case yields an empty name, which has no result.
            yield from ((number, name) for name in re.findall(r"`([^`]+)`", cells[column]) or [""])
