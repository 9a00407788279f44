"""Copies the pages that docs/README.md lists into a source directory for mdBook, and writes its SUMMARY.md.

Each heading of docs/README.md is a part of the site, and each list item that begins with a link is a chapter. A README
below docs/ brings the other pages of its directory as subchapters. Pages keep their paths in the repository, so the
links between them stay valid.

Usage: contents.py CHECKOUT SOURCES
"""

import re
import shutil
import sys
from pathlib import Path

PART = re.compile(r"## (.+)")
CHAPTER = re.compile(r"- \[([^]]+)\]\(([^)#]+\.md)\)")


def title_of(page: Path) -> str:
    return page.read_text(encoding="utf-8").partition("\n")[0].removeprefix("# ")


def main() -> None:
    root, sources = (Path(argument).resolve() for argument in sys.argv[1:])
    docs = root / "docs"
    summary: list[str] = []
    listed: set[Path] = set()

    def add(bullet: str, title: str, page: Path) -> None:
        name = page.relative_to(root)
        if not page.is_file() or page in listed:
            sys.exit(f"docs/README.md: {name} does not exist, or is listed twice")
        listed.add(page)
        summary.append(f"{bullet}[{title}]({name})")
        (sources / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(page, sources / name)

    add("", "Overview", root / "README.md")
    add("", "Contents", docs / "README.md")
    for line in (docs / "README.md").read_text(encoding="utf-8").splitlines():
        if part := PART.match(line):
            summary.append(f"\n# {part[1]}\n")
        elif chapter := CHAPTER.match(line):
            page = (docs / chapter[2]).resolve()
            add("- ", chapter[1], page)
            if page.name == "README.md" and page.is_relative_to(docs):
                for child in sorted(set(page.parent.glob("*.md")) - {page}):
                    add("  - ", title_of(child), child)

    if missing := sorted(set(docs.rglob("*.md")) - listed):
        sys.exit("\n".join(f"{page.relative_to(root)}: add this page to docs/README.md" for page in missing))
    (sources / "SUMMARY.md").write_text("\n".join(summary) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
