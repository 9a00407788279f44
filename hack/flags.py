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
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[1]
PAGE = "docs/reference/flags.md"
BINARIES = ("raftery", "raftery-node", "raftery-operator")
INTRODUCTION = """\
<!-- hack/flags.py generates this page. Change the help texts in the source, and run `make fix`. -->

# Commands and flags

This page contains the `--help` of every command of [`raftery`](#raftery), the command-line tool,
[`raftery-node`](#raftery-node), the server, and [`raftery-operator`](#raftery-operator), the Kubernetes operator.
The pages on [the command line](command-line.md) and [the node](node.md) describe behaviour that the help omits.
Each flag is described once, and the line "Shared" links to those that a command has in common with others."""

# The flags that many commands share: the title of each group, a command that has the group, and its flags. A command
# links to a group if it has all of these flags with the same help.
GROUPS = {
    "Request flags": ("raftery get", "--endpoint --cluster --dial-timeout --command-timeout --output --hex"),
    "Kubernetes flags": ("raftery get", "--namespace --context --kubeconfig"),
    "TLS flags": ("raftery get", "--cacert --cert --key --insecure-skip-tls-verify --insecure-transport"),
    "Login flags": ("raftery get", "--user --password"),
    "Rollout flags": ("raftery upgrade", "--selector --all --all-namespaces --max-concurrent --timeout --dry-run"),
}

# An entry of a list in clap's help is a name, followed by a description on the same line or on the lines below.
ENTRY = re.compile(r"^ {2,6}((?:-\w, )?\S+(?: <\S+)?)(?: {2,}|\n(?= {10}))(.*(?:\n+ {10}.*)*)\n?", re.MULTILINE)
# Code spans and flags, and the characters that Markdown would interpret in other text.
MARKUP = re.compile(r"(`[^`]+`)|((?<![\w-])--[a-z][-a-z0-9]*)|([\\<*$~]|\b_)")
DEFAULT = re.compile(r" \[default: ([^]]*)\]")


class Row(NamedTuple):
    """A subcommand, an argument or a flag, with its help as Markdown."""

    name: str
    about: str

    @property
    def label(self) -> str:
        """The long name of a flag, without its value. Any other name is unchanged."""
        flag = re.search(r"--[-a-z0-9]+", self.name)
        return flag[0] if flag else self.name


class Section(NamedTuple):
    """A paragraph of the help. `body` has its indented lines, and `rows` is None unless they are a list."""

    heading: str
    body: str
    rows: list[Row] | None

    @property
    def lists_commands(self) -> bool:
        return self.heading.startswith("Commands")


def prose(text: str) -> str:
    """Converts help text to one line of Markdown."""
    text = re.sub(r"\.?\s+Possible values:\s+- ", ". Possible values: ", text)
    text = re.sub(r"\n {10}- ", "; ", text)
    text = re.sub(r"(\[env: \w+)=\]", r"\1]", " ".join(text.split()))
    return MARKUP.sub(lambda match: match[1] or (f"`{match[2]}`" if match[2] else f"\\{match[3]}"), text)


def code(text: str) -> str:
    return f"```text\n{text}\n```"


def table(title: str, rows: list[Row]) -> str:
    lines = [[title, "Description", "Default"], ["---"] * 3]
    for row in rows:
        default = DEFAULT.search(row.about)
        lines.append([f"`{row.name}`", DEFAULT.sub("", row.about, count=1), default[1] if default else ""])
    if not any(line[2] for line in lines[2:]):
        lines = [line[:2] for line in lines]
    return "\n".join("| " + " | ".join(cell.replace("|", r"\|") for cell in line) + " |" for line in lines)


def link(label: str, heading: str) -> str:
    return f"[{label}](#{heading.lower().replace(' ', '-')})"


def sections(text: str) -> Iterator[Section]:
    for paragraph in re.split(r"\n\n(?=\S)", text.strip()):
        heading, *indented = re.split(r"\n(?= )", paragraph, maxsplit=1)
        body = "".join(indented)
        if not body or heading.startswith("Usage: ") or heading == "Examples:" or ENTRY.sub("", body).strip():
            yield Section(heading, body, None)
        else:
            rows = [Row(name, prose(about)) for name, about in ENTRY.findall(body)]
            yield Section(heading, body, [row for row in rows if row.name not in ("help", "-h, --help")])


def read_help(programs: Path, words: list[str]) -> Iterator[tuple[str, list[Section]]]:
    """Yields the name and the help of a command, followed by those of its subcommands."""
    # The help shows the values of environment variables, and is wrapped at $COLUMNS.
    command = [str(programs / words[0]), *words[1:], "--help"]
    text = subprocess.check_output(command, env={"COLUMNS": "10000"}, stdin=subprocess.DEVNULL, encoding="utf-8")
    found = list(sections(text))
    yield " ".join(words), found
    for section in found:
        if section.lists_commands:
            for row in section.rows or []:
                yield from read_help(programs, [*words, row.name])


def options(command: list[Section]) -> list[Row]:
    """Returns the arguments and flags of a command."""
    return [row for section in command if not section.lists_commands for row in section.rows or []]


class Page:
    """Describes each argument and flag once: in a group of shared flags, or at the first command that has it."""

    def __init__(self, commands: dict[str, list[Section]]) -> None:
        self.commands = commands
        self.groups: dict[str, list[Row]] = {}
        self.homes: dict[tuple[str, Row], str] = {}
        for title, (command, flags) in GROUPS.items():
            rows = {row.label: row for row in options(commands.get(command, []))}
            if missing := [flag for flag in flags.split() if flag not in rows]:
                sys.exit(f"error: `{command}` has no {', '.join(missing)}. Update GROUPS in hack/flags.py")
            self.groups[title] = [rows[flag] for flag in flags.split()]

    def blocks(self) -> Iterator[str]:
        yield INTRODUCTION
        for name in self.commands:
            yield from self.describe(name)
        yield "## Shared flags"
        for title, rows in self.groups.items():
            yield from (f"### {title}", table("Flag", rows))

    def shared(self, name: str) -> dict[Row, str]:
        """Returns a link for each of a command's arguments and flags that the page describes elsewhere."""
        rows = options(self.commands[name])
        links: dict[Row, str] = {}
        for title, group in self.groups.items():
            if all(row in rows and row not in links for row in group):
                links |= dict.fromkeys(group, link(title.removesuffix(" flags"), title))
        for row in rows:
            # A flag never links to another binary.
            if row not in links and (home := self.homes.setdefault((name.split()[0], row), name)) != name:
                links[row] = link(f"`{row.label}`", home)
        return links

    def describe(self, name: str) -> Iterator[str]:
        yield f"{'#' * (len(name.split()) + 1)} {name}"
        shared = self.shared(name)
        last_list = next((it for it in reversed(self.commands[name]) if it.rows), None)
        for section in self.commands[name]:
            if section.heading.startswith("Usage: ") or section.heading == "Examples:":
                yield code(f"{section.heading}\n{section.body}".rstrip())
            elif section.rows is None:
                yield prose(section.heading)
                if section.body:
                    yield code(section.body)
            elif section.lists_commands:
                links = [link(f"`{row.name}`", f"{name} {row.name}") for row in section.rows]
                yield f"{prose(section.heading)} {', '.join(links)}."
            elif rows := [row for row in section.rows if row not in shared]:
                if section.heading not in ("Arguments:", "Options:"):
                    yield f"**{prose(section.heading)}**"
                yield table("Argument" if section.heading == "Arguments:" else "Flag", rows)
            if shared and section is last_list:
                yield f"Shared: {', '.join(dict.fromkeys(shared.values()))}."


def main() -> None:
    if sys.argv[1:] not in ([], ["--check"]):
        sys.exit("usage: [PROGRAMS=DIRECTORY] hack/flags.py [--check]")
    build = [str(ROOT / "hack/build.sh"), *BINARIES]
    programs = Path(os.environ.get("PROGRAMS") or subprocess.check_output(build, text=True).strip()).resolve()
    commands = dict(command for name in BINARIES for command in read_help(programs, [name]))
    page = "\n\n".join(Page(commands).blocks()) + "\n"
    if not sys.argv[1:]:
        (ROOT / PAGE).write_text(page, encoding="utf-8")
    elif (stored := (ROOT / PAGE).read_text(encoding="utf-8")) != page:
        sys.stderr.writelines(difflib.unified_diff(stored.splitlines(True), page.splitlines(True), PAGE, "--help", n=0))
        sys.exit(f"error: {PAGE} is out of date. Run `make fix`")


if __name__ == "__main__":
    main()
