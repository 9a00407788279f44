#!/bin/bash
# Follows the playground's part of docs/guides/quick-start.md, and tests the option --mongodb. It uses the programs that
# hack/build.sh has built, or those in PROGRAMS=DIRECTORY.
#
#   quick-start.sh           compares the output with the page
#   quick-start.sh --write   writes the output into the page. Use a quiet machine, so that only one member is penalised
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
provide python
PROGRAMS=${PROGRAMS:-$RAFTERY_BIN_DIR} PYTHONPATH=$ROOT/tests/monitoring exec python3 -B "$ROOT/tests/manual/quick_start.py" "$@"
