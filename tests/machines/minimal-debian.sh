#!/bin/bash
# Runs the two commands of the README on the system of debian.sh, and prints their times.
set -euo pipefail
# shellcheck source=tests/machines/debian.sh
. "$(dirname "${BASH_SOURCE[0]}")/debian.sh"

in_system find /tmp -mindepth 1 -delete
cache=empty
if [ -e "$system$home/.cache/raftery" ]; then cache=kept; fi
times='%0U s of user CPU time, %0S s of system CPU time, %0R s in all'

TIMEFORMAT="figure: make run, $cache cache: $times"
time as_user 'tests/machines/playground.sh make run'

status=0 TIMEFORMAT="figure: then make test: $times"
time { as_user 'make test' 2>&1 | tee "$work/test.out" || status=$?; }
logs=$LOG_DIR/minimal-debian
rm -rf "$logs"
mkdir -p "$logs"
cp -r "$system$home"/.cache/raftery/checkouts/*/log/test/. "$logs"
((status == 0)) || die "make test failed; its logs are in $logs"

for tests in raftery-raft raftery-sim raftery-export::mongodb raftery-e2e::processes; do
  grep -qE "^ +PASS .* $tests" "$logs"/*.log || die "make test ran no test of $tests"
done
grep -qx '0 skipped' "$work/test.out" || die "make test has skipped tests, although none may need root"
left=$(in_system find /tmp -maxdepth 1 -name 'raftery-*')
[ -z "$left" ] || die "the tests have left: $left"
changed=$(as_user 'git status --porcelain --ignored')
[ -z "$changed" ] || die "the commands have written into the clone: $changed"
say "figure: $(tail -n 2 "$work/test.out" | paste -sd ' ')"
