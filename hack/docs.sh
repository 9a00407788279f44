#!/bin/bash
# docs.sh [DIRECTORY]: builds the manual as a searchable site, in a new DIRECTORY or else in the cache. Fails if
# docs/README.md does not list a page, or if the site has a dead link.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
[[ $# = 0 || ($# = 1 && ! -e $1) ]] || die "usage: docs.sh [DIRECTORY], with a directory that does not exist yet"
site=${1:-$CHECKOUT_CACHE/site}

provide python
mdbook=$("$ROOT/hack/tools/conda.sh" mdbook)/mdbook
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cp "$ROOT/hack/docs/book.toml" "$ROOT/hack/docs/rank.js" "$work/"
python3 "$ROOT/hack/docs/errors.py" "$ROOT" > "$work/errors.js"
python3 "$ROOT/hack/docs/contents.py" "$ROOT" "$work/src"
python3 "$ROOT/hack/docs/links.py" "$work/src" > "$work/links.js"
MDBOOK_LOG=warn "$mdbook" build "$work"
python3 "$ROOT/hack/docs/relink.py" "$ROOT" "$work/book"

[ $# = 1 ] || rm -rf "$site"
mkdir -p "$(dirname "$site")"
mv "$work/book" "$site"
say "the manual is in $site/index.html"
