"""extract.py SOURCE PROGRAMS: prints the public surface of any release, as sorted lines."""

import sys
import tempfile
from pathlib import Path

import kubernetes
import options
import serving
from common import Failure, Release


def surface(release: Release) -> set[str]:
    return {
        *options.node(release),
        *options.program(release, "raftery-operator", "operator"),
        *options.program(release, "raftery", "cli", "playground"),
        *serving.node(release),
        *serving.operator(release),
        *serving.backup(release),
        *kubernetes.cluster(release),
        *kubernetes.chart(release),
    }


def main(source: str, programs: str) -> None:
    with tempfile.TemporaryDirectory() as work:
        try:
            items = surface(Release(Path(source).resolve(), Path(programs).resolve(), Path(work)))
        except (Failure, OSError) as error:
            sys.exit(f"error: cannot list the public surface: {error}")
    print(*sorted(items), sep="\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
