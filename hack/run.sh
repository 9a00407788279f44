#!/bin/bash
# run.sh [OPTION...]: builds the node and the playground, and starts it. The options are those of `raftery playground`.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
"$ROOT/hack/preflight.sh" build
# Only --mongodb without a URI starts a local server.
if [[ " $* -" == *" --mongodb -"* ]]; then "$ROOT/hack/tools/mongodb.sh" > /dev/null < /dev/null; fi
programs=$("$ROOT/hack/build.sh" raftery-node raftery-playground < /dev/null)
exec "$programs/raftery-playground" "$@"
