#!/bin/bash
# Installs the pinned Azurite, Microsoft's emulator of Azure Storage, into the cache for `make soak`, once, and prints
# the directory of its programs.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

version=3.38.0
home=$RAFTERY_CACHE/azurite-$version

if [ ! -d "$home" ]; then
  command -v npm > /dev/null || die "npm is missing, which installs Azurite. Install Node.js"
  say "installing Azurite $version" >&2
  rm -rf "$home.new"
  npm install --prefix "$home.new" --ignore-scripts --no-audit --no-fund --loglevel=error "azurite@$version" >&2
  mv "$home.new" "$home"
fi
say "$home/node_modules/.bin"
