#!/bin/bash
# crds.sh [--check]: generates the CRD from the Rust types in crds/ and in the chart. With --check,
# only checks that both files are up to date.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
own_target
files=(crds/raftclusters.raftery.dev.yaml charts/raftery/files/raftclusters.raftery.dev.yaml)
cargo build --quiet --locked --workspace --bin crdgen
crdgen=("$CARGO_TARGET_DIR/$(host_triple)/debug/crdgen")
if [ "${1:-}" = --check ]; then
  "${crdgen[@]}" --check "${files[@]}"
else
  yaml=$("${crdgen[@]}")
  for f in "${files[@]}"; do
    mkdir -p "$(dirname "$f")"
    printf '%s\n' "$yaml" > "$f"
  done
fi
