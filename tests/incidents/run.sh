#!/bin/bash
# Runs the benchmark of incidents with the programs that hack/build.sh has built, or with those in PROGRAMS=DIRECTORY.
# `run.sh --help` lists the options.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
# shellcheck source=hack/needs.sh
. "$ROOT/hack/needs.sh"
probe firewall
provide openssl python
"$ROOT/hack/tools/mongodb.sh" > /dev/null
PATH=${PROGRAMS:-$RAFTERY_BIN_DIR}:$PATH PYTHONPATH=$ROOT/tests/monitoring \
  exec python3 -B "$ROOT/tests/incidents/benchmark.py" --reports="$LOG_DIR/incidents" "$@"
