"""compare.py ITEMS RELEASES: fails if the file ITEMS lacks a line of RELEASES/*/surface.txt that is no exception."""

import sys
from collections.abc import Iterator
from pathlib import Path

EXCEPTIONS = "surface-exceptions.txt"


def problems(present: set[str], released: dict[str, set[str]], exceptions: str) -> Iterator[str]:
    gone = {item for items in released.values() for item in items} - present
    excepted = set()
    for paragraph in exceptions.strip().split("\n\n"):
        items = [line for line in paragraph.splitlines() if not line.startswith("#")]
        if items and not paragraph.startswith("#"):
            yield f"{EXCEPTIONS}: no comment gives the reason for: {items[0]}"
        excepted.update(items)
    for item in sorted(excepted - gone):
        yield f"{EXCEPTIONS}: remove this line, which still exists or was never released: {item}"
    for item in sorted(gone - excepted):
        yield f"gone: {item} (released in {', '.join(name for name, items in released.items() if item in items)})"


def main(items: str, releases: str) -> None:
    present = set(Path(items).read_text().splitlines())
    lists = sorted(Path(releases).glob("*/surface.txt"))
    if not lists:
        sys.exit(f"error: {releases} has no */surface.txt")
    released = {path.parent.name: set(path.read_text().splitlines()) for path in lists}
    found = list(problems(present, released, (Path(releases) / EXCEPTIONS).read_text()))
    if found:
        print(*found, sep="\n")
        sys.exit('error: released names must keep working. See "The public surface" in CONTRIBUTING.md')
    print(f"{len(present)} public items; nothing of {', '.join(released)} is gone without a stated reason")


if __name__ == "__main__":
    main(*sys.argv[1:])
