#!/bin/bash
# build.sh [PROGRAM...]: builds programs of the workspace, by default all that the tests run. Copies
# them to this checkout's directory in the cache, because several checkouts may share a target
# directory. Prints that directory.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
own_target
if [ "${1:-}" = --static ]; then shift; RAFTERY_BIN_DIR+=/static; fi
[ $# -gt 0 ] || set -- raftery-node raftery-operator raftery slowfs demo connect
# Always build with --workspace. Other selections of packages enable other features of dependencies,
# so that everything would be built again.
cargo build --release --locked --workspace $(printf -- '--bin %s ' "$@")
mkdir -p "$RAFTERY_BIN_DIR"
for name in "$@"; do
  # Replace the file by a rename, so that running processes keep the old one.
  cp --reflink=auto "$CARGO_TARGET_DIR/$(host_triple)/release/$name" "$RAFTERY_BIN_DIR/$name.new"
  mv "$RAFTERY_BIN_DIR/$name.new" "$RAFTERY_BIN_DIR/$name"
  # kubectl finds its plugins by this name.
  if [ "$name" = raftery ]; then ln -sfn raftery "$RAFTERY_BIN_DIR/kubectl-raftery"; fi
done
say "$RAFTERY_BIN_DIR"
