#!/bin/bash
# nextest.sh ARGUMENT...: runs `cargo nextest run` with the pinned nextest and the paths that tests need, for example:
# hack/nextest.sh --test processes --profile processes a_full_disk. .config/nextest.toml has the profiles.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
own_target
provide protoc
nextest=$(hack/tools/conda.sh nextest)/cargo-nextest
# Always all packages. Another selection enables other features of dependencies, so that they would be built again.
exec "$nextest" nextest run --locked --workspace "$@"
