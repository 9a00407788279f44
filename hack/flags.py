#!/usr/bin/env python3
"""flags.py [--check]: generates docs/reference/flags.md from the --help of raftery, raftery-node and raftery-operator.

With --check, the script only checks that the page is up to date. PROGRAMS may name a directory that contains the
three binaries. By default, the script builds those of this checkout.
"""

import difflib
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PAGE = "docs/reference/flags.md"
BINARIES = ("raftery", "raftery-node", "raftery-operator")
INTRODUCTION = """\
<!-- hack/flags.py generates this page. Change the help texts in the source, and run `make fix`. -->

# Commands and flags

This page contains the `--help` of every command of [`raftery`](#raftery), the command-line tool,
[`raftery-node`](#raftery-node), the server, and [`raftery-operator`](#raftery-operator), the Kubernetes operator.
The pages on [the command line](command-line.md) and [the node](node.md) describe behaviour that the help omits."""

# An entry of a list in clap's help is a name, followed by a description on the same line or on the lines below.
ENTRY = re.compile(r"^ {2,6}((?:-\w, )?\S+(?: <\S+)?)(?: {2,}|\n(?= {10}))(.*(?:\n+ {10}.*)*)\n?", re.MULTILINE)
# Code spans and flags, and the characters that Markdown would interpret in other text.
MARKUP = re.compile(r"(`[^`]+`)|((?<![\w-])--[a-z][-a-z0-9]*)|([\\<*$~]|\b_)")


def prose(text: str) -> str:
    """Converts help text to one line of Markdown."""
    text = re.sub(r"\.?\s+Possible values:\s+- ", ". Possible values: ", text)
    text = re.sub(r"\n {10}- ", "; ", text)
    text = re.sub(r"(\[env: \w+)=\]", r"\1]", " ".join(text.split()))
    return MARKUP.sub(lambda match: match[1] or (f"`{match[2]}`" if match[2] else f"\\{match[3]}"), text)


def code(text: str) -> str:
    return f"```text\n{text}\n```"


def table(title: str, rows: list[tuple[str, str]]) -> str:
    lines = [(title, "Description"), ("---", "---"), *((name, prose(text)) for name, text in rows)]
    return "\n".join("| " + " | ".join(cell.replace("|", r"\|") for cell in line) + " |" for line in lines)


def describe(programs: Path, words: list[str]) -> Iterator[str]:
    """Yields the Markdown blocks that describe a command, followed by those of its subcommands."""
    # clap prints the values of environment variables, and adapts its output to a terminal.
    command = [str(programs / words[0]), *words[1:], "--help"]
    text = subprocess.check_output(command, env={}, stdin=subprocess.DEVNULL, encoding="utf-8")
    subcommands: list[str] = []
    yield f"{'#' * (len(words) + 1)} {' '.join(words)}"
    for paragraph in re.split(r"\n\n(?=\S)", text.strip()):
        heading, *indented = re.split(r"\n(?= )", paragraph, maxsplit=1)
        body = "".join(indented)
        entries = [entry for entry in ENTRY.findall(body) if entry[0] not in ("help", "-h, --help")]
        if heading.startswith("Usage: "):
            yield code(paragraph)
        elif not body:
            yield prose(paragraph)
        elif ENTRY.sub("", body).strip() or heading == "Examples:":
            yield from (prose(heading), code(body))
        elif heading.startswith("Commands"):
            subcommands += [name for name, _ in entries]
            links = [(f"[`{name}`](#{'-'.join([*words, name])})", about) for name, about in entries]
            yield from (prose(heading), table("Command", links))
        elif entries:
            if heading not in ("Arguments:", "Options:"):
                yield f"**{prose(heading)}**"
            title = "Argument" if heading == "Arguments:" else "Flag"
            yield table(title, [(f"`{name}`", about) for name, about in entries])
    for name in subcommands:
        yield from describe(programs, [*words, name])


def main() -> None:
    if sys.argv[1:] not in ([], ["--check"]):
        sys.exit("usage: [PROGRAMS=DIRECTORY] hack/flags.py [--check]")
    build = [str(ROOT / "hack/build.sh"), *BINARIES]
    programs = Path(os.environ.get("PROGRAMS") or subprocess.check_output(build, text=True).strip()).resolve()
    blocks = [block for name in BINARIES for block in describe(programs, [name])]
    page = "\n\n".join([INTRODUCTION, *blocks]) + "\n"
    if not sys.argv[1:]:
        (ROOT / PAGE).write_text(page, encoding="utf-8")
    elif (stored := (ROOT / PAGE).read_text(encoding="utf-8")) != page:
        sys.stderr.writelines(difflib.unified_diff(stored.splitlines(True), page.splitlines(True), PAGE, "--help", n=0))
        sys.exit(f"error: {PAGE} is out of date. Run `make fix`")


if __name__ == "__main__":
    main()
