# shellcheck shell=bash
# Sourced by tests that run scripts of hack/ with an empty cache and only the basic programs in PATH.
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
cd "$ROOT" || exit
work=$(mktemp -d)
trap 'kill $(jobs -p) 2> /dev/null || true; rm -rf "$work"' EXIT
cache=$work/cache
mkdir "$work/bin"
type -P bash cat chmod curl cut dirname env find flock grep id ln mkdir mktemp mv realpath rm sha256sum sort stat true uname |
  xargs -d '\n' ln -s -t "$work/bin"

# bare [VARIABLE=VALUE...] COMMAND...
bare() { env -i HOME="$work" RAFTERY_CACHE="$cache" PATH="$work/bin" "$@"; }

# program NAME SCRIPT: puts a stand-in into that PATH.
program() {
  rm -f "$work/bin/$1"
  printf '#!/bin/bash\n%s\n' "$2" > "$work/bin/$1"
  chmod +x "$work/bin/$1"
}

# fails_with PATTERN COMMAND...
fails_with() {
  local output
  if output=$("${@:2}" 2>&1); then die "this should have failed: ${*:2}"; fi
  [[ $output =~ $1 ]] || die "${*:2} printed this instead of '$1': $output"
}
