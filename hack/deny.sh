#!/bin/bash
# deny.sh CHECK...: runs checks of the pinned cargo-deny with deny.toml.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
linters=$("$ROOT/hack/tools/conda.sh" linters)
cd "$ROOT"
"$linters/cargo-deny" --locked check "$@"
