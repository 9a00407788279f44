"""Makes a site that mdBook has built independent of the checkout, and fails if it has a dead link.

Images that a page shows are copied into the site. Other files of the repository that a page links to are copied with
the suffix .txt, so that browsers display them. A link to a directory leads to its README, or to a list of its files.

Usage: relink.py CHECKOUT SITE
"""

import html
import os
import re
import shutil
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from urllib.parse import quote, unquote

# Text can't match, because mdBook escapes "<" there.
LINK = re.compile(r'(<(?:a|img|link|script|iframe)\b[^>]*?\s(?:href|src)=")([^"]*)')
ANCHOR = re.compile(r'<\w[^>]*?\s(?:id|name)="([^"]+)"')
EXTERNAL = re.compile(r"[a-z][a-z0-9+.-]*:|/")
IMAGES = (".png", ".svg")


def destination(page: Path, link: str) -> tuple[Path, str]:
    """Returns the file and the anchor that a relative link names."""
    path, _, anchor = unquote(html.unescape(link)).partition("#")
    return (page.parent / path).resolve() if path else page, anchor


@cache
def anchors(page: Path) -> set[str]:
    return set(ANCHOR.findall(page.read_text(encoding="utf-8")))


class Site:
    def __init__(self, checkout: Path, directory: Path) -> None:
        self.checkout = checkout
        self.directory = directory
        self.pages = sorted(directory.rglob("*.html"))

    def relink(self, page: Path) -> None:
        def replace(match: re.Match[str]) -> str:
            target, _ = destination(page, match[2])
            if EXTERNAL.match(match[2]) or target.is_file() or not target.is_relative_to(self.directory):
                return match[0]
            return match[1] + quote(os.path.relpath(self.provide(target), page.parent))

        page.write_text(LINK.sub(replace, page.read_text(encoding="utf-8")), encoding="utf-8")

    def provide(self, target: Path) -> Path:
        """Returns the file of the site that stands for `target`, and creates it if the checkout has its source."""
        source = self.checkout / target.relative_to(self.directory)
        if (target / "README.html").is_file():
            return target / "README.html"
        if source.is_dir():
            target.mkdir(parents=True, exist_ok=True)
            names = sorted(file.name for file in source.iterdir() if file.is_file())
            items = (f'<li><a href="{quote(self.provide(target / n).name)}">{html.escape(n)}</a></li>' for n in names)
            target /= "files.html"
            target.write_text(f"<!DOCTYPE html><title>{source.name}</title><ul>{''.join(items)}</ul>", encoding="utf-8")
        elif source.is_file():
            if target.suffix not in IMAGES:
                target = target.with_name(f"{target.name}.txt")
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(source, target)
        return target

    def dead_links(self) -> Iterator[str]:
        for page in self.pages:
            for _, link in LINK.findall(page.read_text(encoding="utf-8")):
                if EXTERNAL.match(link):
                    continue
                target, anchor = destination(page, link)
                if not target.is_file() or not target.is_relative_to(self.directory):
                    yield f"{page.relative_to(self.directory)}: {link} is not in the site. Does docs/README.md list it?"
                elif anchor and target.suffix == ".html" and anchor not in anchors(target):
                    yield f"{page.relative_to(self.directory)}: {link} names no heading"


def main() -> None:
    site = Site(*(Path(argument).resolve() for argument in sys.argv[1:]))
    for page in site.pages:
        site.relink(page)
    if dead := list(site.dead_links()):
        sys.exit("\n".join(dead))


if __name__ == "__main__":
    main()
