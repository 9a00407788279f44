"""Prints a script that gives rank.js the texts of the links that lead to each page or section of the site.

Usage: links.py SOURCES
"""

import json
import os
import re
import sys
from collections import defaultdict
from pathlib import Path

LINK = re.compile(r"\[([^][]+)\]\(([^):#]+\.md)?(#[^)]+)?\)")

sources = Path(sys.argv[1])
texts: defaultdict[str, list[str]] = defaultdict(list)
for page in sorted(set(sources.rglob("*.md")) - {sources / "SUMMARY.md"}):
    for text, path, anchor in LINK.findall(page.read_text(encoding="utf-8")):
        target = (page.parent / path if path else page).with_suffix(".html")
        texts[os.path.relpath(target, sources) + anchor].append(text)
print(f"window.linkTexts = {json.dumps(texts)};")
