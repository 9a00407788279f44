#!/bin/bash
# The check for each commit: the quick part of `make verify`, and the quick tests of the crates that have changed and
# of those that use them. Changed is what differs from the commit BASE. By default, that is what isn't committed; if
# everything is, the last commit.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"

base=${BASE:-}
if [ -z "$base" ]; then
  if [ -n "$(git status --porcelain)" ]; then base=HEAD; else base=HEAD~; fi
fi
git rev-parse --quiet --verify "$base^{commit}" > /dev/null || die "$base is no commit; name one with BASE=..."

# Prints a filter of nextest for the tests that a change of this file may affect.
affected_by() {
  local directory=$1
  case $1 in
    Cargo.toml | Cargo.lock | .cargo/* | .config/* | tests/table.toml) say 'all()' && return ;;
    # The console's binary contains the manual, and a test of the export compares some pages with the code.
    docs/*.md) say 'rdeps(raftery-diagnosis)|package(raftery-export)' && return ;;
  esac
  while [[ $directory == */* ]]; do
    directory=${directory%/*}
    if [ -f "$directory/Cargo.toml" ]; then
      sed -n '0,/^name = /s/^name = "\(.*\)"/rdeps(\1)/p' "$directory/Cargo.toml"
      return
    fi
  done
}

filter=$({ git diff --name-only --no-renames "$base" -- && git ls-files --others --exclude-standard; } |
  while read -r file; do affected_by "$file"; done | sort -u | paste -sd '|')

hack/verify.sh quick
start_log check
trap stop_step EXIT
if [ -z "$filter" ]; then
  say "no crate differs from $base, so no test runs"
else
  step "finding or installing OpenSSL" provide openssl
  step "building the tests" hack/nextest.sh --no-run
  say "selecting $filter"
  step "quick tests" hack/nextest.sh --profile check --run-ignored all --filterset "$filter" --no-tests=warn
  grep Summary "$STEP_LOG"
fi
say "checked in $SECONDS s"
