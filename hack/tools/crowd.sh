#!/bin/bash
# Builds the program in crowd/ once, and prints its path. The tests of memory limits use it.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"
cd "$ROOT/hack/tools"

home=$RAFTERY_CACHE/crowd-$(cat go.sum crowd/* crowd.sh | sha256sum | cut -c1-16)
mkdir -p "$home"
exec 9< "$home"
flock 9
if [ ! -e "$home/crowd" ]; then
  provide go >&2
  # With the module and the flags of build.sh, the libraries are compiled already.
  CGO_ENABLED=0 go build -trimpath -ldflags "-s -w" -o "$home/crowd.new" ./crowd
  mv "$home/crowd.new" "$home/crowd"
fi
say "$home/crowd"
