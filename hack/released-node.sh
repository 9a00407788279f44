#!/bin/bash
# released-node.sh COMMIT [PROGRAM...]: builds programs of an earlier release from Git into the cache, once, and prints
# their paths, one on each line. The default is raftery-node. RAFTERY_RELEASED_NODE may name such a node instead, and
# RAFTERY_RELEASED_PROGRAMS a directory with the programs.
#
#   RAFTERY_RELEASED_OPTIMIZED=0  builds without optimisation, for tests. The releases then share their libraries
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
[ $# -ge 1 ] || die "usage: released-node.sh COMMIT [PROGRAM...]"
commit=$1 release=$RAFTERY_CACHE/releases/$1 paths=() missing=() options=() target=
shift
if [ "${RAFTERY_RELEASED_OPTIMIZED:-}" = 0 ]; then
  release+=/unoptimized target=$RAFTERY_CACHE/releases/target
  options=(--config=profile.release.{opt-level=0,debug=false,incremental=false,codegen-units=16}
    --config=profile.release.package.'"*"'.overflow-checks=false
    --config=profile.release.package.{kube-client,mongodb,object_store,raftery-{cli,console,operator}}.opt-level=0)
fi

for name in "${@:-raftery-node}"; do
  given=${RAFTERY_RELEASED_PROGRAMS:+$RAFTERY_RELEASED_PROGRAMS/$name}
  if [ "$name" = raftery-node ]; then given=${RAFTERY_RELEASED_NODE:-$given}; fi
  paths+=("${given:-$release/$name}")
  if [ -x "${paths[-1]}" ]; then continue; fi
  [ -z "$given" ] || die "$given is not a program; check RAFTERY_RELEASED_NODE and RAFTERY_RELEASED_PROGRAMS"
  missing+=("$name")
done

if [ ${#missing[@]} -gt 0 ]; then
  git -C "$ROOT" cat-file -e "$commit^{commit}" ||
    die "this checkout lacks commit $commit; run 'git fetch --unshallow', or set RAFTERY_RELEASED_PROGRAMS"
  mkdir -p "$release"
  work=$(mktemp -d "$release/work.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  git -C "$ROOT" archive "$commit" | tar --extract --directory="$work"
  selection=(--workspace "${missing[@]/#/--bin=}")
  # The node alone needs fewer features of its dependencies.
  if [[ ${missing[*]} = raftery-node && -z $target ]]; then selection=(--package raftery-node); fi
  # Within one target directory, Cargo would mistake the crates of one commit for those of another.
  export CARGO_TARGET_DIR=${target:-$work/target}
  mkdir -p "$CARGO_TARGET_DIR"
  exec 3> "$CARGO_TARGET_DIR/lock"
  flock 3
  ROOT=$work own_target
  (cd "$work" && cargo build --release --locked "${selection[@]}" "${options[@]}" >&2)
  for name in "${missing[@]}"; do mv "$CARGO_TARGET_DIR/$(host_triple)/release/$name" "$release"; done
fi
realpath "${paths[@]}"
