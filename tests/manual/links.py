#!/usr/bin/env python3
"""Checks the links of the manual, and prints each problem as FILE:LINE: MESSAGE.

- Each relative link in a Markdown file leads to a file of the repository, and its anchor to a heading.
- Links lead from the README to each page in docs/guides and docs/reference.
- Each page below docs/ that another file names, such as a source file or the chart, exists.
- A code block after `<!-- copied from FILE -->` has only lines of that file, whose test therefore covers it.

Usage: links.py [CHECKOUT]
"""

import posixpath
import re
import subprocess
import sys
from pathlib import Path
from urllib.parse import unquote

MANUAL = ("docs/guides/", "docs/reference/")
# Samples of earlier releases are never written again.
FROZEN = re.compile(r"tests/releases/[^/]+/")

FENCED = re.compile(r"^ *(`{3,}|~{3,})[^`\n]*\n.*?^ *\1 *$", re.MULTILINE | re.DOTALL)
COMMENT = re.compile(r"<!--.*?-->", re.DOTALL)
CODE = re.compile(r"(`+)(?:(?!\n\n).)+?\1", re.DOTALL)
HEADING = re.compile(r"^#{1,6} +(.*?)(?: +#+)? *$", re.MULTILINE)
HTML_ANCHOR = re.compile(r'<a [^>]*\b(?:id|name)="([^"]+)"')
# [text](target), a line [label]: target, and HTML's attributes.
LINK = re.compile(r'(?:\]\(\s*<?|^ {0,3}\[[^]^]+\]: +<?|\b(?:href|src)=")([^\s)>"]+)', re.MULTILINE)
EXTERNAL = re.compile(r"[a-z][a-z0-9+.-]*:|//")
COPY = re.compile(r"^<!-- copied from (\S+) -->\n```\w+\n(.*?)^```", re.MULTILINE | re.DOTALL)
MENTION = re.compile(r"docs/[\w./-]+\.md(?:#[\w-]+)?")


def blank(pattern, text):
    """Removes the matches of a pattern, and keeps the numbers of all lines."""
    return pattern.sub(lambda match: "\n" * match[0].count("\n"), text)


def prose(text):
    return blank(COMMENT, blank(FENCED, text))


def anchors(text):
    """Returns the anchors that GitHub gives a page."""
    text = prose(text)
    found = set()
    for heading in HEADING.findall(text):
        words = re.sub(r"\[([^]]*)\]\([^)]*\)", r"\1", heading)
        anchor = base = re.sub(r"[^\w -]", "", words.lower()).replace(" ", "-")
        repeats = 0
        while anchor in found:
            repeats += 1
            anchor = f"{base}-{repeats}"
        found.add(anchor)
    return found | set(HTML_ANCHOR.findall(text))


class Repository:
    def __init__(self, root):
        command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        names = subprocess.check_output(command, cwd=root, text=True).split("\0")
        self.root = root
        self.files = sorted({name for name in names if (root / name).is_file()})
        self.paths = set(self.files)
        for name in self.files:
            while name := posixpath.dirname(name):
                self.paths.add(name)
        self.paths.add(".")
        self.anchors = {name: anchors(self.read(name)) for name in self.files if name.endswith(".md")}

    def read(self, name):
        return (self.root / name).read_text(encoding="utf-8", errors="replace")

    def references(self, name):
        """Yields the line, the path and the anchor of each link or mention in a file."""
        text = self.read(name)
        if name in self.anchors:
            text = blank(CODE, prose(text))
            found = [(match.start(1), match[1]) for match in LINK.finditer(text) if not EXTERNAL.match(match[1])]
        else:
            found = [(match.start(), "/" + match[0]) for match in MENTION.finditer(text)]
        for offset, target in found:
            path, _, anchor = unquote(target).partition("#")
            path = posixpath.join(posixpath.dirname(name), path) if path else name
            yield text.count("\n", 0, offset) + 1, posixpath.normpath(path.lstrip("/")), anchor

    def broken_references(self):
        for name in self.files:
            if FROZEN.match(name):
                continue
            for line, path, anchor in self.references(name):
                if path not in self.paths:
                    yield f"{name}:{line}: the repository has no {path}"
                elif anchor and path in self.anchors and anchor not in self.anchors[path]:
                    yield f"{name}:{line}: {path} has no heading for #{anchor}"

    def outdated_copies(self):
        for name in self.anchors:
            text = self.read(name)
            for copy in COPY.finditer(text):
                if lacking := set(copy[2].splitlines()) - set(self.read(copy[1]).splitlines()):
                    line = text.count("\n", 0, copy.start()) + 1
                    yield f"{name}:{line}: {copy[1]} lacks these lines of the copy: {sorted(lacking)}"

    def unreachable_pages(self):
        reached, pending = set(), ["README.md"]
        while pending:
            page = pending.pop()
            if page in self.anchors and page not in reached:
                reached.add(page)
                for _, path, _ in self.references(page):
                    # GitHub shows the README of a directory.
                    pending += [path, f"{path}/README.md"]
        for page in self.anchors:
            if page.startswith(MANUAL) and page not in reached:
                yield f"{page}:1: no links lead from README.md to this page"


def main():
    repository = Repository(Path(sys.argv[1]) if len(sys.argv) > 1 else Path(__file__).resolve().parents[2])
    problems = [*repository.broken_references(), *repository.outdated_copies(), *repository.unreachable_pages()]
    if problems:
        sys.exit("\n".join(problems))
    print(f"the links of {len(repository.anchors)} pages resolve")


if __name__ == "__main__":
    main()
