#!/bin/bash
# Guards the public surface: the names that users of a release may rely on. See "The public surface" in CONTRIBUTING.md.
#
#   surface.sh                fails if this checkout lacks an item of tests/releases/*/surface.txt
#   surface.sh list           prints the items of this checkout
#   surface.sh record COMMIT  writes tests/releases/COMMIT/surface.txt, unless it exists
#
# PROGRAMS may name a directory with raftery-node, raftery-operator and raftery. By default this checkout's are built.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
HELM=$("$ROOT/hack/tools/conda.sh" helm)/helm
export HELM
releases=$ROOT/tests/releases
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# list SOURCE: prints the items of the source in this directory, and of its programs.
list() {
  local programs=${PROGRAMS:-}
  [ -n "$programs" ] || programs=$("$ROOT/hack/build.sh" raftery-node raftery-operator raftery)
  python3 -B "$ROOT/hack/surface/extract.py" "$1" "$programs"
}

record() {
  local file=$releases/$1/surface.txt
  [ ! -e "$file" ] || die "$file exists, and the list of a release never changes"
  [ -n "${PROGRAMS:-}" ] || git -C "$ROOT" diff --quiet "$1" -- ||
    die "this checkout differs from $1; name the programs of $1 with PROGRAMS=DIRECTORY"
  mkdir "$work/source"
  git -C "$ROOT" archive "$1" | tar --extract --directory="$work/source"
  list "$work/source" > "$work/items"
  install -D --mode=644 "$work/items" "$file"
  say "recorded $(wc -l < "$file") items in $file"
}

case $#:${1:-} in
  0:)
    list "$ROOT" > "$work/items"
    python3 -B "$ROOT/hack/surface/compare.py" "$work/items" "$releases"
    ;;
  1:list) list "$ROOT" ;;
  2:record) record "$2" ;;
  *) die "usage: [PROGRAMS=DIRECTORY] hack/surface.sh [list | record COMMIT]" ;;
esac
