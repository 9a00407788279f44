#!/bin/bash
# Tests the console in a headless Chromium, with the programs that hack/build.sh has built, or with those in
# PROGRAMS=DIRECTORY.
#
#   run.sh [TEST...]          all tests, or those whose names contain a TEST
#   run.sh screenshots DIR    saves each page: healthy, in a fault and empty; wide and narrow; light and dark
#   run.sh released           the pages with a member of 0.10.0, which hack/released-node.sh builds
#   run.sh bench              the times of the pages with a million keys, twelve hours of ledger and nine members
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
RAFTERY_BROWSER=$("$ROOT/hack/tools/browser.sh")
export RAFTERY_BROWSER
provide openssl python
script=pages
case ${1:-} in
  screenshots | bench) script=$1 && shift ;;
  released) script=$1 && node=$("$ROOT/hack/released-node.sh" 2722d14) && set -- "$node" || exit ;;
esac
PATH=${PROGRAMS:-$RAFTERY_BIN_DIR}:$PATH PYTHONPATH=$ROOT/tests/monitoring exec python3 -B "$ROOT/tests/console/$script.py" "$@"
