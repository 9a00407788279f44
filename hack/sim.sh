#!/bin/bash
# Runs the simulator. SEED=n repeats one run and prints its events; add EVENTS=n if that run didn't
# have the default length. Without SEED, runs new seeds on all cores for FOR seconds.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
own_target
cargo build --locked --quiet --workspace --bin sim
arguments=()
if [ -n "${SEED:-}" ]; then arguments+=(--seed "$SEED"); else arguments+=(--seconds "${FOR:-180}"); fi
if [ -n "${EVENTS:-}" ]; then arguments+=(--events "$EVENTS"); fi
exec "$CARGO_TARGET_DIR/$(host_triple)/debug/sim" "${arguments[@]}"
