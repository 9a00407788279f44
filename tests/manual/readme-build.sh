#!/bin/bash
# readme-build.sh DIST PROGRAMS: runs the README's commands that build a release and push its images. The registry is on
# loopback, and the static programs in PROGRAMS replace the optimised build. The release stays in DIST, for guides.sh.
set -euo pipefail
[ $# = 2 ] || { echo "usage: readme-build.sh DIST PROGRAMS" >&2 && exit 2; }
DIST=$(realpath --canonicalize-missing "$1") PROGRAMS=$(realpath "$2")
# shellcheck source=tests/release/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../release/lib.sh"
# shellcheck source=tests/manual/follow.sh
. "$ROOT/tests/manual/follow.sh"
export DIST PROGRAMS

execute() { (cd "$ROOT" && bash -e "$2" >&3 2>&3); }

exec 3>&1
serve_registry
TMPDIR=$WORK prepare_following "the build machine" registry.example/team "$REGISTRY_HOST/team"
follow ../../README.md
for stage in node operator; do
  "$CRANE" digest "$(release_image "$REGISTRY_HOST/team" $stage)" || die "the README has not pushed the image of the $stage"
done
