#!/bin/bash
# Tests that a clone reuses the compiled crates of another checkout only if both have the same files.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export CARGO_TARGET_DIR=$work/target
source=tests/defects/src/lib.rs

clone() { copy_checkout "$work/$1" && git -C "$work/$1" add --all && touch "$work/$1/$source"; }
reuses() { "$work/$1/hack/reuse-build.sh"; }
compiles() {
  local output
  output=$(ROOT=$work/$1 own_target && cd "$work/$1" && cargo check --offline --package raftery-defects 2>&1) || die "$output"
  [[ $output == *'Checking raftery-defects'* ]]
}

clone first
if reuses first; then die "an empty cache is reused"; fi
compiles first
clone second
reuses second || die "a checkout with the same files is not reused"
if compiles second; then die "a crate is compiled again"; fi
[ "$work/second/tests/e2e/src/environment.rs" -nt "$work/first/$source" ] || die "tests would read the files of the other checkout"

clone third
echo '// changed' >> "$work/second/$source"
if reuses third; then die "a checkout with other files is reused"; fi
compiles third || die "a crate of other sources is used"
"$work/third/hack/reuse-build.sh" end
compiles third || die "a crate is used after the end"
rm -rf "$work/third"
if reuses first; then die "a checkout that is gone is reused"; fi
say "crates are reused only for the same files"
