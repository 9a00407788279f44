#!/bin/bash
# Runs scrape.py with the programs that hack/build.sh has built, or with those in PROGRAMS=DIRECTORY.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
"$ROOT/hack/tools/build.sh" > /dev/null
provide openssl python
prometheus=$("$ROOT/hack/tools/conda.sh" prometheus)/prometheus
PATH=${PROGRAMS:-$RAFTERY_BIN_DIR}:$PATH exec python3 -B "$ROOT/tests/monitoring/scrape.py" "$prometheus"
