#!/bin/bash
# Installs the pinned linters from conda-forge into the cache, once, and prints their directory.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

if [ ! -d "$LINTERS_HOME" ]; then
  command -v micromamba > /dev/null ||
    die "micromamba is missing, which installs the linters; hack/preflight.sh says how to get it"
  say "installing $LINTERS" >&2
  read -ra packages <<< "$LINTERS"
  rm -rf "$LINTERS_HOME.new"
  micromamba create --yes --quiet --override-channels --channel conda-forge --prefix "$LINTERS_HOME.new" "${packages[@]}" >&2
  mv "$LINTERS_HOME.new" "$LINTERS_HOME"
fi
say "$LINTERS_HOME/bin"
