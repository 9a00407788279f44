"""Prints a script that gives rank.js the error texts from the manual's index of error messages.

Usage: errors.py CHECKOUT
"""

import json
import re
import sys
from pathlib import Path

page = (Path(sys.argv[1]) / "docs/guides/troubleshoot.md").read_text(encoding="utf-8")
# The last column of each table has the cause and the fix, and the others have the messages.
cells = [line.rsplit(" | ", 1)[0] for line in page.splitlines() if line.startswith("| ")]
texts = [text for cell in cells for text in re.findall(r"`([^`]+)`", cell)]
print(f"window.errorTexts = {json.dumps(texts)};")
