"""Reads and updates tests/soak-results.tsv, which has the latest result of each soak case."""

import fcntl
import os
import re
import sys
from dataclasses import astuple, dataclass
from datetime import UTC, datetime
from pathlib import Path

RECORD = Path(__file__).parent.parent / "tests/soak-results.tsv"
HEADER = "case\tresult\tcommit\tended\tseconds\treason"
LINE = re.compile(r"(\S+)\s+(\S+)\s+(\S+)\s+(\d{4}-\S+)\s+(\d+)\s*(.*)")


@dataclass(frozen=True)
class Result:
    outcome: str
    commit: str
    # A time in UTC, in the form of RFC 3339.
    ended: str
    seconds: int
    # Why the case was skipped.
    reason: str = ""


def read() -> dict[str, Result]:
    """Returns the result of each case. If a merge has left two lines for a case, the later run counts."""
    results: dict[str, Result] = {}
    lines = RECORD.read_text(encoding="utf-8-sig").splitlines() if RECORD.exists() else []
    for number, line in enumerate(lines, 1):
        if line.split() in ([], HEADER.split(), HEADER.split()[:-1]):
            continue
        if not (match := LINE.fullmatch(line.strip())):
            sys.exit(f"error: {RECORD}:{number}: expected the columns {', '.join(HEADER.split())}. Correct or delete the line")
        name, outcome, commit, ended, seconds, reason = match.groups()
        if name not in results or results[name].ended <= ended:
            results[name] = Result(outcome, commit, ended, int(seconds), reason)
    return results


def store(name: str, outcome: str, commit: str, seconds: int, reason: str) -> None:
    """Replaces the result of a case. An interruption leaves the previous file."""
    # Two cases can end at the same time. The lock is released when this process exits.
    fcntl.flock(os.open(RECORD.parent, os.O_RDONLY), fcntl.LOCK_EX)
    ended = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    results = read() | {name: Result(outcome, commit, ended, seconds, " ".join(reason.split()))}
    lines = ["\t".join(map(str, (case, *astuple(results[case])))).rstrip() for case in sorted(results)]
    new = RECORD.with_suffix(".new")
    new.write_text("\n".join([HEADER, *lines, ""]))
    new.replace(RECORD)
