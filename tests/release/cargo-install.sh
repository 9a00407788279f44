#!/bin/bash
# Checks that `cargo install --git` gives working programs. It builds the last commit of the checkout from nothing.
set -euo pipefail
# shellcheck source=tests/release/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

# Cargo's clone of the checkout goes with the test. Its settings and downloads are shared.
home=${CARGO_HOME:-$HOME/.cargo}
mkdir -p "$WORK/home" "$home/registry"
ln -s "$home"/{config.toml,registry} "$WORK/home/"

# Users have neither the checkout's .cargo/config.toml nor protoc.
cd "$WORK"
TIMEFORMAT='figure: %0U s of user CPU time, %0S s of system CPU time, %0R s in all'
time env -u CARGO_TARGET_DIR -u MALLOC_CONF -u RUSTC_WORKSPACE_WRAPPER CARGO_HOME="$WORK/home" PROTOC="$WORK/no-protoc" \
  cargo install --locked --profile quick --git "file://$ROOT" --root "$WORK/root" raftery-node raftery-cli

three_members_serve "$WORK/root/bin"
playground_serves "$WORK/root/bin"
