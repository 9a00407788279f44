#!/bin/bash
# Builds the node for arm64, and runs tests with processes on it under qemu-user: a cluster whose leader is killed, and
# the samples of tests/releases. The emulator doesn't show arm64's weaker ordering of memory accesses.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
cd "$ROOT"
hash qemu-aarch64 aarch64-linux-gnu-gcc ||
  die "this test needs these packages, as Debian names them: qemu-user gcc-aarch64-linux-gnu libc6-dev-arm64-cross"
triple=aarch64-unknown-linux-gnu
target=$CHECKOUT_CACHE/arm64
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

need_target $triple
RUSTFLAGS="-C target-feature=+crt-static -C linker=aarch64-linux-gnu-gcc" \
  cargo build --locked --target $triple --target-dir "$target" --package raftery-node --bin raftery-node

# run_tests FILTER [OPTION...]: runs tests whose nodes are emulated with these options.
run_tests() {
  printf '#!/bin/bash\nexec qemu-aarch64 %s %q "$@"\n' "${*:2}" "$target/$triple/debug/raftery-node" > "$work/node"
  chmod +x "$work/node"
  RAFTERY_NODE=$work/node hack/nextest.sh --test processes --test-threads 1 --filterset "$1"
}
killed='test(machines::three_members_keep_their_data)'
run_tests "$killed or test(/^releases::/)"

# Only some versions of qemu can show a program larger pages.
aarch64-linux-gnu-gcc -static -include unistd.h -x c -o "$work/large-pages" - <<< 'int main() { return getpagesize() != 65536; }'
if qemu-aarch64 -p 65536 "$work/large-pages"; then
  run_tests "$killed or test(releases::a_cluster_of_55d917d)" -p 65536
else
  say "skipped: pages of 64 KiB, which this qemu-aarch64 can't emulate; version 7.2 can"
fi
