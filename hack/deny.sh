#!/bin/bash
# deny.sh CHECK...: runs checks of the pinned cargo-deny with deny.toml. Without micromamba, builds
# cargo-deny the first time.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
version=$(grep -oP 'cargo-deny=\K[0-9.]+' "$ROOT/hack/tools/conda.sh")
home=$RAFTERY_CACHE/cargo-deny-$version

if command -v micromamba > /dev/null; then
  home=$("$ROOT/hack/tools/conda.sh" linters)/..
elif [ ! -x "$home/bin/cargo-deny" ]; then
  # Build outside the checkout, because its .cargo/config.toml must not apply.
  cd /
  CARGO_TARGET_DIR=$home/target cargo install cargo-deny --version "$version" --locked --root "$home"
  rm -rf "$home/target"
fi
cd "$ROOT"
"$home/bin/cargo-deny" --locked check "$@"
