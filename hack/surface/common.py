"""Reads the source of a release, and runs its programs."""

import re
import subprocess
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

# The limit only ends a program that hangs. It is generous, because the machine may be busy.
TIMEOUT_SECONDS = 120
# No release knows this name. A test that accepts it would accept any name.
MADE_UP = "zzyzx"


class Failure(Exception):
    """The surface can't be listed. The text says why."""


@dataclass(frozen=True)
class Release:
    source: Path
    programs: Path
    # An empty directory, in which the programs run.
    work: Path

    def code(self, *patterns: str) -> list[str]:
        """Returns the text of each Rust file that matches a pattern, without tests and comment lines."""
        paths = {path for pattern in patterns for path in self.source.glob(pattern)}
        texts = [
            path.read_text()
            for path in sorted(paths)
            if not re.search(r"(^|/)(tests|testing)\b|_test\b", str(path.relative_to(self.source)))
        ]
        tests = re.compile(r"^#\[cfg\(test\)\]\n(?:#.*\n)*(?:pub\S* )?mod \w+ \{\n(?s:.*?)^\}", re.MULTILINE)
        return [re.sub(r"(?m)^ *//.*\n", "", tests.sub("", text)) for text in texts]

    def output(self, program: str, *arguments: str, variables: dict[str, str] | None = None) -> str:
        """Returns all that a program prints, even if it fails. It inherits no variable."""
        return subprocess.run(
            [self.programs / program, *arguments],
            cwd=self.work,
            env=variables or {},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        ).stdout


def find(pattern: str, texts: Iterable[str]) -> set[str]:
    """Returns the matches of a pattern with one group."""
    return {match for text in texts for match in re.findall(pattern, text, re.MULTILINE)}


def confirmed(what: str, candidates: Iterable[str], is_known: Callable[[str], bool]) -> list[str]:
    """Returns the candidates that a program knows."""
    if is_known(MADE_UP):
        raise Failure(f"the made-up {what} {MADE_UP} seems to exist. Has the answer to an unknown {what} changed?")
    names = sorted(candidates)
    with ThreadPoolExecutor() as pool:
        return [name for name, known in zip(names, pool.map(is_known, names), strict=True) if known]
