#!/bin/bash
# Builds raftery-node as it is released and measured, and prints its path. It is compiled twice with the profile `dist`:
# the first build records where a load spends its time, and the compiler uses that for the second. Does nothing if the
# sources are unchanged. The recording is kept beside the node, as node.profdata. Two recordings differ, and so do two
# builds of one commit, so a release includes its recording.
#
# The recording runs the load generator of the benchmarks, so it needs Go. CI doesn't run this script;
# `make soak CASE=optimized` does.
#
#   PGO=0          compiles once, without a recording. So does a machine without llvm-profdata or setpriv, with a warning.
#   PROFDATA=FILE  compiles once, with this recording. It must be of the same version, Rust release and architecture.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
given=${PROFDATA:+$(realpath --canonicalize-missing -- "$PROFDATA")}
[[ $# = 0 && ${PGO:=1} = [01] && ($PGO = 1 || -z $given) ]] || die "usage: [PGO=0 | PROFDATA=FILE] hack/optimized-node.sh"
[ -z "$given" ] || cmp --silent --bytes=8 "$given" <(printf '\xfflprofi\x81') ||
  die "PROFDATA=$given is missing, or is not an optimisation profile. Use the file *.profdata of a release"
cd "$ROOT"
home=$CHECKOUT_CACHE/optimized
mkdir -p "$home"
exec 9> "$home/lock"
flock 9

# build NAME [RUSTFLAG]: builds a static $home/NAME/raftery-node. The flag is added to the usual ones.
build() {
  local flags
  read -ra flags <<< "${RUSTFLAGS:-} -Ctarget-feature=+crt-static -Clink-arg=-Wl,--build-id=sha1"
  flags+=("${@:2}")
  # In this form, a flag may contain spaces.
  CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && say "${flags[*]}") \
    hack/auditable.sh build --profile dist --locked --package raftery-node --target-dir "$home/$1" >&2
  cp "$home/$1/$(host_triple)/dist/raftery-node" "$home/$1/"
}

# The format of recordings changes with the version of LLVM, so only the toolchain's own program reads them.
profdata=$(rustc --print sysroot)/lib/rustlib/$(host_triple)/bin/llvm-profdata

record() {
  local bench
  bench=$(PROFILE=release hack/build.sh raftery-bench)/raftery-bench
  provide go >&2
  CGO_ENABLED=0 go -C bench/load build -buildvcs=false -trimpath -o "$home/raftery-load" .
  say "building raftery-node to record a profile" >&2
  build recorder "-Cprofile-generate=$home/recording"
  "$bench" train --raftery-node "$home/recorder/raftery-node" --go-load "$home/raftery-load" --dir "$home" >&2
  "$profdata" merge --output="$home/node.profdata" "$home/recording"
}

if [[ $PGO = 1 && -z $given ]] && ! { command -v setpriv > /dev/null && [ -x "$profdata" ]; }; then
  say "warning: the node will be slower, because llvm-profdata or setpriv is missing." \
    "Run 'rustup component add llvm-tools', and install util-linux" >&2
  PGO=0
fi
inputs=$({
  rustc -vV && say "$PGO ${RUSTFLAGS:-}"
  [ -z "$given" ] || cat "$given"
  find Cargo.toml Cargo.lock .cargo hack/auditable.sh node bench/src/train.rs bench/load/training.go \
    -type f -not -name '*_test.rs' -not -path '*/test*/*' -print0 |
    sort -z | xargs -0 sha256sum
} | sha256sum)
if [ "$(cat "$home/inputs" 2> /dev/null)" != "$inputs" ]; then
  # Cargo wouldn't notice that a recording has changed.
  rm -rf "$home"/{inputs,recording,guided}
  if ((PGO)); then
    if [ -z "$given" ]; then
      record
    elif [ ! "$given" -ef "$home/node.profdata" ]; then
      install --mode=0644 "$given" "$home/node.profdata"
    fi
    say "building raftery-node with the profile" >&2
    build guided "-Cprofile-use=$home/node.profdata"
    mv "$home/guided/raftery-node" "$home/"
  else
    rm -f "$home/node.profdata"
    build plain
    mv "$home/plain/raftery-node" "$home/"
  fi
  say "$inputs" > "$home/inputs"
fi
# The compiler silently ignores a recording of other symbols.
if [ -n "$given" ] && ! grep -qaFf <(nm "$home/raftery-node" | grep -o '_R.*[0-9]raftery_.*') "$given"; then
  die "PROFDATA=$given describes no function of this node, because it is of another version, Rust release or" \
    "architecture. Build without PROFDATA"
fi
# `make bench` publishes only the node with this checksum.
if ((PGO)); then sha256sum < "$home/raftery-node" > "$home/raftery-node.shipped"; fi
say "$home/raftery-node"
