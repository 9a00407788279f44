#!/bin/bash
# Checks that `raftery` compiles for macOS, and that krew installs the plugin. Linking would need Apple's frameworks.
set -euo pipefail
# shellcheck source=tests/release/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../release/lib.sh"
cd "$ROOT"
need_target aarch64-apple-darwin
tools=$(hack/tools/conda.sh zig)

# Build scripts compile C. Zig has the headers of macOS, but names the target in another way.
cat > "$WORK/cc" << 'END'
#!/bin/bash
arguments=()
while [ $# -gt 0 ]; do
  case $1 in
    --target=*) ;;
    -arch) shift ;;
    *) arguments+=("$1") ;;
  esac
  shift
done
exec zig cc -target aarch64-macos "${arguments[@]}"
END
chmod +x "$WORK/cc"
PATH=$tools:$PATH CC_aarch64_apple_darwin=$WORK/cc AR_aarch64_apple_darwin='zig ar' CARGO_INCREMENTAL=0 \
  ZIG_GLOBAL_CACHE_DIR=$WORK/zig ZIG_LOCAL_CACHE_DIR=$WORK/zig \
  cargo check --locked --target aarch64-apple-darwin --target-dir "$WORK/target" --package raftery-cli
say "raftery passes cargo check for aarch64-apple-darwin"
RAFTERY_SOAK=1 tests/release/krew.sh
