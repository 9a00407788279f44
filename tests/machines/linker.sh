#!/bin/bash
# Builds an empty program with the checkout's settings: first with a C compiler that can't link statically, as on
# Fedora without glibc-static, and then with one that can.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir bin src
cp -r "$ROOT/.cargo" .
printf '[package]\nname = "raftery"\nedition = "2024"\n[workspace]\n' > Cargo.toml
say 'fn main() { assert!(std::panic::catch_unwind(|| panic!("unwinding works")).is_err()) }' > src/main.rs
printf '#!/bin/bash\n[[ " $*" != *" -static"* ]] && exec %q "$@"\n' "$(command -v cc)" > bin/cc
chmod +x bin/cc
unset RUSTFLAGS
export CARGO_TARGET_DIR=$work/target
program=$CARGO_TARGET_DIR/$(host_triple)/debug/raftery

PATH=$work/bin:$PATH cargo run --offline
if (static_twin "$program") 2> error; then die "there is a static program without static glibc"; fi
grep glibc-static error || die "the error doesn't say what to install"

for flags in '' -Ctarget-feature=+crt-static; do
  RUSTFLAGS=$flags cargo build --offline
  static=$(static_twin "$program")
  "$static"
  [[ $(readelf --program-headers "$static") != *INTERP* ]] || die "$static is linked dynamically"
done
