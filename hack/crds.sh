#!/bin/bash
# crds.sh [--check]: generates the CRDs from the Rust types in crds/ and in the chart. With --check,
# only checks that these files are up to date.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
own_target
generated=$CHECKOUT_CACHE/crds
mkdir -p "$generated"
cargo build --quiet --locked --workspace --bin crdgen
"$CARGO_TARGET_DIR/$(host_triple)/debug/crdgen" "$generated"
for file in "$generated"/*.yaml; do
  for copy in {crds,charts/raftery/files}/"${file##*/}"; do
    if [ "${1:-}" != --check ]; then cp "$file" "$copy"; fi
    cmp --silent "$file" "$copy" || die "$copy does not match the Rust types; run: make crds"
  done
done
