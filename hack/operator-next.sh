#!/bin/bash
# operator-next.sh FILE: builds the operator with tests/e2e/operator-next.patch and writes it to FILE. Tests use it as
# a later release. Run hack/build.sh first.
#
# The patched operator is an additional package in a copy of the workspace. Cargo identifies crates by their path
# within the workspace. So it reuses all dependencies in the target directory, and doesn't overwrite the real operator.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
[ $# = 1 ] || die "usage: operator-next.sh FILE"
output=$(realpath "$1")
package=raftery-operator-next
copy=$CHECKOUT_CACHE/operator-next
own_target

copy_checkout "$copy"
cd "$copy"
mkdir operator-next
cp -r operator/{Cargo.toml,src} operator-next
git apply -p2 --directory=operator-next "$ROOT/tests/e2e/operator-next.patch"
sed -i "s/^name = \"raftery-operator\"/name = \"$package\"/" operator-next/Cargo.toml
printf '\n[lib]\nname = "raftery_operator"\n' >> operator-next/Cargo.toml
sed -i 's/^members = \[/&"operator-next",/' Cargo.toml

# With --workspace for the same features as in hack/build.sh. Without --locked, because the package is new.
cargo build --offline --workspace --bin $package
program=$(static_twin "$CARGO_TARGET_DIR/$(host_triple)/debug/$package")
strip -o "$output" "$program"
