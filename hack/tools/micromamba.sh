#!/bin/bash
# Prints the path of micromamba: the one in PATH, or else the pinned release of its makers, which is downloaded into the
# cache, once. RAFTERY_MICROMAMBA_URL may name a mirror of their releases.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

if command -v micromamba; then exit; fi
release=2.9.0-0
program=$RAFTERY_CACHE/micromamba-$release/micromamba
if [ ! -x "$program" ]; then
  advice="Put a micromamba into PATH, or name a mirror with RAFTERY_MICROMAMBA_URL"
  case $(uname -m) in
    x86_64) platform=linux-64 ;;
    aarch64) platform=linux-aarch64 ;;
    *) die "micromamba is only downloaded for x86_64 and aarch64, not for $(uname -m). Put one into PATH" ;;
  esac
  url=${RAFTERY_MICROMAMBA_URL:-https://github.com/mamba-org/micromamba-releases/releases/download}/$release/micromamba-$platform
  say "downloading $url" >&2
  mkdir -p "${program%/*}"
  download=$(mktemp "$program.XXXXXX")
  trap 'rm -f "$download"' EXIT
  fetch() { curl --fail --silent --show-error --location --proto-redir =https --retry 3 --connect-timeout 20 --speed-time 60 "$@"; }
  expected=$(fetch "$url.sha256") || die "cannot download $url.sha256. $advice"
  fetch --output "$download" "$url" || die "cannot download $url. $advice"
  found=$(sha256sum < "$download" | cut -c1-64)
  [ "$found" = "${expected:0:64}" ] || die "$url has the SHA-256 $found instead of ${expected:0:64}. $advice"
  chmod +rx "$download"
  mv "$download" "$program"
fi
say "$program"
