#!/usr/bin/env python3
"""flags.py [--check]: generates docs/reference/flags.md from the --help of raftery-node.

With --check, the script only checks that the page is up to date. PROGRAMS may name a directory that contains the
binary. By default, the script builds that of this checkout.
"""

import difflib
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[1]
PAGE = "docs/reference/flags.md"
BINARY = "raftery-node"
INTRODUCTION = """\
<!-- hack/flags.py generates this page. Change the help texts in the source, and run `make fix`. -->

# Flags of raftery-node

This page contains the `--help` of [the server](node.md). For the flags of [`raftery`](command-line.md) and
`raftery-operator`, run them with `--help`."""

# An entry of a list in clap's help is a name, followed by a description on the same line or on the lines below.
ENTRY = re.compile(r"^ {2,6}((?:-\w, )?\S+(?: <\S+)?)(?: {2,}|\n(?= {10}))(.*(?:\n+ {10}.*)*)\n?", re.MULTILINE)
# Code spans and flags, and the characters that Markdown would interpret in other text.
MARKUP = re.compile(r"(`[^`]+`)|((?<![\w-])--[a-z][-a-z0-9]*)|([\\<*$~]|\b_)")
DEFAULT = re.compile(r" \[default: ([^]]*)\]")


class Row(NamedTuple):
    """A flag, with its help as Markdown."""

    name: str
    about: str


class Section(NamedTuple):
    """A paragraph of the help. `body` has its indented lines, and `rows` is None unless they are a list."""

    heading: str
    body: str
    rows: list[Row] | None


def prose(text: str) -> str:
    """Converts help text to one line of Markdown."""
    text = re.sub(r"\.?\s+Possible values:\s+- ", ". Possible values: ", text)
    text = re.sub(r"\n {10}- ", "; ", text)
    text = re.sub(r"(\[env: \w+)=\]", r"\1]", " ".join(text.split()))
    return MARKUP.sub(lambda match: match[1] or (f"`{match[2]}`" if match[2] else f"\\{match[3]}"), text)


def code(text: str) -> str:
    return f"```text\n{text}\n```"


def table(rows: list[Row]) -> str:
    lines = [["Flag", "Description", "Default"], ["---"] * 3]
    for row in rows:
        default = DEFAULT.search(row.about)
        lines.append([f"`{row.name}`", DEFAULT.sub("", row.about, count=1), default[1] if default else ""])
    if not any(line[2] for line in lines[2:]):
        lines = [line[:2] for line in lines]
    return "\n".join("| " + " | ".join(cell.replace("|", r"\|") for cell in line) + " |" for line in lines)


def sections(text: str) -> Iterator[Section]:
    for paragraph in re.split(r"\n\n(?=\S)", text.strip()):
        heading, *indented = re.split(r"\n(?= )", paragraph, maxsplit=1)
        body = "".join(indented)
        if not body or heading.startswith("Usage: ") or heading == "Examples:" or ENTRY.sub("", body).strip():
            yield Section(heading, body, None)
        else:
            rows = [Row(name, prose(about)) for name, about in ENTRY.findall(body)]
            yield Section(heading, body, [row for row in rows if row.name not in ("help", "-h, --help")])


def blocks(help_text: str) -> Iterator[str]:
    yield INTRODUCTION
    for section in sections(help_text):
        if section.heading.startswith("Usage: ") or section.heading == "Examples:":
            yield code(f"{section.heading}\n{section.body}".rstrip())
        elif section.rows is None:
            yield prose(section.heading)
            if section.body:
                yield code(section.body)
        elif section.rows:
            yield f"**{prose(section.heading)}**"
            yield table(section.rows)


def main() -> None:
    if sys.argv[1:] not in ([], ["--check"]):
        sys.exit("usage: [PROGRAMS=DIRECTORY] hack/flags.py [--check]")
    build = [str(ROOT / "hack/build.sh"), BINARY]
    programs = Path(os.environ.get("PROGRAMS") or subprocess.check_output(build, text=True).strip()).resolve()
    # The help shows the values of environment variables, and is wrapped at $COLUMNS.
    command = [str(programs / BINARY), "--help"]
    text = subprocess.check_output(command, env={"COLUMNS": "10000"}, stdin=subprocess.DEVNULL, encoding="utf-8")
    page = "\n\n".join(blocks(text)) + "\n"
    if not sys.argv[1:]:
        (ROOT / PAGE).write_text(page, encoding="utf-8")
    elif (stored := (ROOT / PAGE).read_text(encoding="utf-8")) != page:
        sys.stderr.writelines(difflib.unified_diff(stored.splitlines(True), page.splitlines(True), PAGE, "--help", n=0))
        sys.exit(f"error: {PAGE} is out of date. Run `make fix`")


if __name__ == "__main__":
    main()
