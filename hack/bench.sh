#!/bin/bash
# Compares Raftery and etcd on this machine. Builds both first; Raftery as for a release (hack/optimized-node.sh), or with
# OPTIMIZED=0 as for the tests, which is far quicker. Without arguments, it runs `publish`, which generates the published
# pages. Arguments are passed to raftery-bench, for example:
#
#   hack/bench.sh --help
#   hack/bench.sh measure --case paced,leader-killed
#   hack/bench.sh measure --case saturated --baseline "$(hack/released-node.sh 63ef9bf)"
#   hack/bench.sh nodes --nodes 5000 --seconds 720 --store
#   OPTIMIZED=0 hack/bench.sh publish --rehearse /tmp/rehearsal
#   hack/bench.sh report                                                       # the pages, from the stored results
#
# `publish` takes about an hour on two cores. It needs root, FUSE, loop devices, cgroup v1 and 30 GB of free disk space, and
# refuses uncommitted changes and any node other than the profile-guided one.
#
# - The machine counts as busy if other processes use more than 5 % of a core, or if steal time exceeds 5 % before a case or
#   20 % during a trial. A disturbed or failed trial gets three attempts. A container hides other processes from this check.
# - After an interruption, only the missing trials are measured, unless a measured binary has changed. If you change the code
#   of a case, discard its trials with `publish --again CASE`.
# - If the run names a figure in which etcd is better, add the reason to bench/pages/reasons.json, and run `report`.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
start_log bench
trap stop_step EXIT

# Builds the pinned etcd, etcdctl and etcdutl as programs of their own, like etcd's releases. Combined in one program, they
# would need more memory, and more time to start.
etcd_alone() {
  cd hack/tools
  for name in server etcdctl etcdutl; do
    CGO_ENABLED=0 go build -buildvcs=false -trimpath -ldflags "-s -w" -o "$RAFTERY_TOOLS/${name/server/etcd}-alone" "go.etcd.io/etcd/$name/v3"
  done
}

# The daily build doesn't optimise the writer of the fault cases and the command line.
programs() {
  local optimized name names=(raftery-bench slowfs raftery)
  optimized=$(PROFILE=release hack/build.sh "${names[@]}")
  for name in "${names[@]}"; do cp --remove-destination "$optimized/$name" "$RAFTERY_BIN_DIR"; done
}

# Without the commit in the binary, a run can resume after a commit that changes no measured code.
go_load() {
  CGO_ENABLED=0 go -C bench/load build -buildvcs=false -trimpath -o "$RAFTERY_BIN_DIR/raftery-load" .
}

# The harness of `nodes` only samples, so its daily build suffices. A binary that the caller names is not built,
# and RAFTERY_BENCH_BUILD says what kind of build it is.
nodes_programs() {
  local daily=(raftery-bench)
  build="build of the tests"
  if [[ ${OPTIMIZED:-1} = 0 || " $* " = *" --help "* ]]; then
    daily+=(raftery-node raftery)
  elif [[ -z ${RAFTERY_BENCH_CLI:-} && " $* " != *" --raftery"[\ =]* && " $* " != *" --without-backup "* ]]; then
    step "building raftery as for a release" env PROFILE=release hack/build.sh raftery
    export RAFTERY_BENCH_CLI=$RAFTERY_BIN_DIR/release/raftery
  fi
  step "building the benchmark" hack/build.sh "${daily[@]}"
  if [[ -n ${RAFTERY_BENCH_NODE:-} || " $* " = *" --raftery-node"[\ =]* ]]; then
    build=${RAFTERY_BENCH_BUILD:-"binary of the caller"}
  elif [ ${#daily[@]} = 1 ]; then
    optimized_node
  fi
}

optimized_node() {
  step "building the node as for a release" hack/optimized-node.sh
  RAFTERY_BENCH_NODE=$(hack/optimized-node.sh)
  export RAFTERY_BENCH_NODE
  build="profile-guided build"
}

head=
[ $# -gt 0 ] || set -- publish
if [ "$1" = report ]; then
  step "building the benchmark" hack/build.sh raftery-bench
  trap - EXIT
  exec "$RAFTERY_BIN_DIR/raftery-bench" "$@"
fi
# raftery-bench checks these conditions too, but only after the long builds.
if [[ $1 = publish && $* != *--rehearse* && $* != *--help* ]]; then
  [[ ${OPTIMIZED:-1} != 0 && ${PGO:-1} != 0 && -z ${RUSTFLAGS:-} ]] ||
    die "only the shipped build is published; unset OPTIMIZED, PGO and RUSTFLAGS, or use 'hack/bench.sh measure'"
  changes=$(git status --porcelain -- ':!README.md' ':!docs/reference' ':!bench/pages/reasons.json')
  [ -z "$changes" ] || die "the checkout has uncommitted changes; commit them first:"$'\n'"$changes"
  ((EUID == 0)) || die "the published run needs root for its throttled volume; most cases of 'hack/bench.sh measure' do not"
  head=$(git rev-parse --short=8 HEAD)
fi
prepare_host
step "building Go programs" hack/tools/build.sh
step "building etcd" etcd_alone
[ "$1" = nodes ] || step "building the benchmark and its tools" programs
step "building the load generator" go_load
build="build of the tests"
if [ "$1" = nodes ]; then
  nodes_programs "$@"
elif [[ ${OPTIMIZED:-1} != 0 && " $* " != *" --help "* ]]; then
  optimized_node
else
  step "building the node" hack/build.sh raftery-node
fi
if [ -n "$head" ]; then
  RAFTERY_BENCH_CLI=$(PROFILE=release hack/build.sh --static raftery)/raftery
  export RAFTERY_BENCH_CLI
  set -- "$@" --commit "$head"
fi
trap - EXIT
# Use a directory on the disk. If the directory for temporary files is in memory, a sync costs
# nothing.
export TMPDIR=$CHECKOUT_CACHE/bench
mkdir -p "$TMPDIR"
bench=$RAFTERY_BIN_DIR/raftery-bench
commit="$(git describe --always --dirty --exclude '*' 2> /dev/null || echo "an unknown commit") ($build)"
if [ "$1" = nodes ]; then set -- "$@" --commit "$commit"; fi
exec "$bench" "$@"
