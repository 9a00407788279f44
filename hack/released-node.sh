#!/bin/bash
# released-node.sh COMMIT: builds the raftery-node of an earlier release from Git into the cache, once, and prints
# its path. RAFTERY_RELEASED_NODE may name such a program instead.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
[ $# = 1 ] || die "usage: released-node.sh COMMIT"
program=${RAFTERY_RELEASED_NODE:-$RAFTERY_CACHE/releases/$1/raftery-node}

if [ -n "${RAFTERY_RELEASED_NODE:-}" ]; then
  [ -x "$program" ] || die "RAFTERY_RELEASED_NODE=$program is not a program"
elif [ ! -x "$program" ]; then
  git -C "$ROOT" cat-file -e "$1^{commit}" ||
    die "this checkout lacks commit $1; run 'git fetch --unshallow', or set RAFTERY_RELEASED_NODE"
  mkdir -p "$(dirname "$program")"
  work=$(mktemp -d "$program.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  git -C "$ROOT" archive "$1" | tar --extract --directory="$work"
  # In the usual target directory, Cargo would mistake the release's crates for those of this checkout.
  (cd "$work" && CARGO_TARGET_DIR=$work/target cargo build --release --locked --package raftery-node >&2)
  mv "$work/target/$(host_triple)/release/raftery-node" "$program"
fi
realpath "$program"
