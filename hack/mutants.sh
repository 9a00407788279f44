#!/bin/bash
# Checks that the simulator and the walks detect deliberate defects. Prints which check
# detected each defect. DEFECT=name,name tests only these.
#
# The defects are patches in tests/defects. Each run applies them to a new copy of the checkout and
# builds them all at once. To add a defect, or to renew a patch that no longer applies:
#
#   1. Run hack/mutants.sh. It prints the path of the copy.
#   2. Edit the copy. Parts of a patch that don't apply are in files *.rej next to the source files.
#   3. Run hack/mutants.sh save. It writes the patches from the copy.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
copy=$CHECKOUT_CACHE/defects/tree
crates=(backup/catalog node/behaviour node/driver node/raft node/state node/store node/wal node/watch operator/plan)
# There is a patch for each crate, and one for the files of several crates that protect against disks that lie.
lies=(node/driver/src/{divergence,driver/history,driver/restores,inquiry,readmission,survey}.rs node/{state/src/leaderships,store/src/record,wal/src/reader}.rs)
parts=("${crates[@]}" node/lies)

# Compares the files of one patch with their originals. The first argument is one of the parts.
diff_part() {
  local paths=("$1" "${lies[@]/#/:!}")
  if [ "$1" = node/lies ]; then paths=("${lies[@]}"); fi
  copy_git diff "${@:2}" -- "${paths[@]}"
}

# The copy is a Git repository whose index has the files without defects.
copy_git() { GIT_CONFIG_GLOBAL=/dev/null git -C "$copy" "$@"; }

if [ "${1:-}" = save ]; then
  [ -d "$copy/.git" ] || die "there is no copy to save patches from. Run hack/mutants.sh first."
  for crate in "${parts[@]}"; do
    # Without the hashes of files, a patch changes only if its defects do.
    diff_part "$crate" --unified=1 | sed '/^index /d' > "tests/defects/${crate#*/}.patch"
  done
  exit
fi

say "applying tests/defects/*.patch to a copy of this checkout: $copy"
copy_checkout "$copy"
copy_git add --all --force
failed=()
for crate in "${parts[@]}"; do
  patch=$ROOT/tests/defects/${crate#*/}.patch
  if ! copy_git apply "$patch"; then
    failed+=("${crate#*/}.patch")
    copy_git apply --reject "$patch" 2> /dev/null || true
  fi
  # Cargo rebuilds crates with newer files. So give patched files the time of their last real change.
  for file in $(diff_part "$crate" --name-only); do
    if [ "$file" -nt "$patch" ]; then touch -r "$file" "$copy/$file"; else touch -r "$patch" "$copy/$file"; fi
  done
done
((${#failed[@]} == 0)) ||
  die "can't apply ${failed[*]}. Add the missing parts to the copy, then run: hack/mutants.sh save"

cd "$copy"
own_target
# In a directory of their own, so that no other build uses these artifacts.
CARGO_TARGET_DIR+=/defects
# Without --locked, because the patches add dependencies on raftery-defects.
cargo test -p raftery-sim -p raftery-walks -p raftery-backup-walks --test mutants -- --nocapture
