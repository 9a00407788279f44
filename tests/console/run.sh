#!/bin/bash
# Tests the console in a headless Chromium, with the programs that hack/build.sh has built, or with those in
# PROGRAMS=DIRECTORY.
#
#   run.sh [TEST...]          all tests, or those whose names contain a TEST
#   run.sh screenshots DIR    saves each page: healthy, in a fault and empty; wide and narrow; light and dark
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
RAFTERY_BROWSER=$("$ROOT/hack/tools/browser.sh")
export RAFTERY_BROWSER
provide openssl python
script=pages
case ${1:-} in
  screenshots) script=$1 && shift ;;
esac
PATH=${PROGRAMS:-$RAFTERY_BIN_DIR}:$PATH PYTHONPATH=$ROOT/tests/monitoring exec python3 -B "$ROOT/tests/console/$script.py" "$@"
