#!/bin/bash
# Lets a new clone use the crates that another checkout has compiled last, if both have exactly the same files. Cargo
# goes by the times of files, so this checkout's files get the other's times. Fails if there is nothing to reuse.
#
# Cargo still watches some files of the other checkout. So run `reuse-build.sh end` before you edit anything.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
# See own_target.
mark=$CARGO_TARGET_DIR/checkout
case $* in
  '') ;;
  end) exec rm -f "$mark" ;;
  *) die "usage: reuse-build.sh [end]" ;;
esac

files() { git ls-files -z --cached --others --exclude-standard | sort -z; }
hashes() (cd "$1" && files | xargs -0 sha256sum)

other=$(cat "$mark" 2> /dev/null) && [ "$other" != "$ROOT" ] || exit 1
theirs=$(hashes "$other" 2> /dev/null) && [ "$theirs" = "$(hashes "$ROOT")" ] || exit 1
{ files && files | xargs -0 dirname -z | sort -uz; } | xargs -0 -I '{}' touch --no-dereference --reference="$other/{}" '{}'
# These have the path of their checkout compiled in.
git grep -lz CARGO_MANIFEST_DIR -- '*.rs' | xargs -0 touch
say "$ROOT" > "$mark"
say "reusing the crates that were compiled in $other, which has the same files"
