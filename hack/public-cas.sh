#!/bin/bash
# public-cas.sh FILE: writes Mozilla's CA certificates as PEM, for the node's image. A backup needs them to reach a cloud.
#
# They come from the crate webpki-roots, so Cargo.lock pins them. This machine's own list may have private CAs.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
[ $# = 1 ] || die "usage: public-cas.sh FILE"
crate=$(cd "$ROOT" && cargo metadata --locked --format-version 1 --filter-platform "$(host_triple)" |
  grep -o '"manifest_path":"[^"]*/webpki-roots-1[^"]*"' | sed 's/^[^:]*:"//; s|/Cargo.toml"$||') ||
  die "Cargo.lock has no crate webpki-roots 1, from which hack/public-cas.sh takes the public CAs"
# The crate has each certificate in a comment.
sed -n '/-----BEGIN CERTIFICATE-----/,/-----END CERTIFICATE-----/ s/^ *\* //p' "$crate/src/lib.rs" > "$1"
found=$(grep -c 'END CERTIFICATE' "$1" || true) listed=$(grep -c 'TrustAnchor {' "$crate/src/lib.rs")
[ "$found" = "$listed" ] || die "$crate/src/lib.rs lists $listed CAs, but has $found certificates; adapt hack/public-cas.sh"
