#!/bin/bash
# Installs the pinned MongoDB from conda-forge into the cache and prints the path of mongod.
# To use another mongod, set RAFTERY_MONGOD to its path.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

if [ "$RAFTERY_MONGOD" = "$MONGODB_HOME/bin/mongod" ]; then "$ROOT/hack/tools/conda.sh" mongodb > /dev/null; fi
[ -x "$RAFTERY_MONGOD" ] || die "RAFTERY_MONGOD: there is no program $RAFTERY_MONGOD"
say "$RAFTERY_MONGOD"
