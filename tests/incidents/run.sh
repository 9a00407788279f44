#!/bin/bash
# Runs the benchmark of incidents with the programs that hack/build.sh has built, or with those in PROGRAMS=DIRECTORY.
# `run.sh --help` lists the options.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
# shellcheck source=hack/needs.sh
. "$ROOT/hack/needs.sh"
probe firewall
for name in raftery raftery-node slowfs; do
  [ -x "${PROGRAMS:-$RAFTERY_BIN_DIR}/$name" ] || die "${PROGRAMS:-$RAFTERY_BIN_DIR}/$name is missing; run hack/build.sh"
done
# Two runs would starve each other's members.
exec 9> "$RAFTERY_CACHE/incidents.lock"
flock --nonblock 9 || { say "waiting for another run of the benchmark" && flock 9; }
provide openssl python
"$ROOT/hack/tools/mongodb.sh" > /dev/null
PATH=${PROGRAMS:-$RAFTERY_BIN_DIR}:$PATH PYTHONPATH=$ROOT/tests/monitoring \
  exec python3 -B "$ROOT/tests/incidents/benchmark.py" --reports="$LOG_DIR/incidents" "$@"
