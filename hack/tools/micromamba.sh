#!/bin/bash
# Prints the path of micromamba: the one in PATH, or else the pinned release of its makers, which is downloaded into the
# cache, once. RAFTERY_MICROMAMBA_URL may name a mirror of their releases, and RAFTERY_MICROMAMBA_SHA256 the checksum of
# another build there.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

if command -v micromamba; then exit; fi
release=2.9.0-0
program=$RAFTERY_CACHE/micromamba-$release/micromamba
if [ ! -x "$program" ]; then
  advice="Put a micromamba into PATH, or name a mirror with RAFTERY_MICROMAMBA_URL"
  case $(uname -m) in
    x86_64) platform=linux-64 expected=366cd9cd8be14df1ab8ed50352a82111082a36686b2d389fdb79a92c3fafb3e3 ;;
    aarch64) platform=linux-aarch64 expected=9f93b974adcb4d166996af969b6cd371287d1a3e52733704727884d9b74cb7a7 ;;
    *) die "micromamba is only downloaded for x86_64 and aarch64, not for $(uname -m). Put one into PATH" ;;
  esac
  url=${RAFTERY_MICROMAMBA_URL:-https://github.com/mamba-org/micromamba-releases/releases/download}/$release/micromamba-$platform
  say "downloading $url" >&2
  mkdir -p "${program%/*}"
  download=$(mktemp "$program.XXXXXX")
  trap 'rm -f "$download"' EXIT
  curl --fail --silent --show-error --location --retry 3 --connect-timeout 20 --speed-time 60 --output "$download" "$url" ||
    die "cannot download $url. $advice"
  found=$(sha256sum < "$download" | cut -c1-64) expected=${RAFTERY_MICROMAMBA_SHA256:-$expected}
  [ "$found" = "$expected" ] || die "$url has the SHA-256 $found instead of $expected. $advice"
  chmod +rx "$download"
  mv "$download" "$program"
fi
say "$program"
