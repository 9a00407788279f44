#!/bin/bash
# Runs the simulator. SEED=n repeats one run and prints its events; add EVENTS=n if that run didn't
# have the default length. Without SEED, runs new seeds on all cores for FOR seconds. LIES=1 selects the runs
# in which disks go back to volume snapshots, which use one core.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
own_target
cargo build --locked --quiet --workspace --bin sim
arguments=()
if [ -n "${SEED:-}" ]; then arguments+=(--seed "$SEED"); else arguments+=(--seconds "${FOR:-180}"); fi
if [ -n "${LIES:-}" ]; then arguments+=(--lies); fi
if [ -n "${EVENTS:-}" ]; then arguments+=(--events "$EVENTS"); fi
exec "$CARGO_TARGET_DIR/$(host_triple)/debug/sim" "${arguments[@]}"
