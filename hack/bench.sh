#!/bin/bash
# Compares Raftery and etcd on this machine and writes docs/reference/benchmarks.md. Builds both
# first; Raftery as for a release (hack/optimized-node.sh), or with OPTIMIZED=0 as for the tests, which is far quicker.
# Arguments are passed to raftery-bench, for example:
#
#   hack/bench.sh --help
#   hack/bench.sh headline --parts plain --only put,get
#   hack/bench.sh starts --baseline "$(hack/released-node.sh c1f489c)"
#   hack/bench.sh cloud --case far-zones,cold-data
#   hack/bench.sh steady --minutes 10
#   hack/bench.sh login-cost --baseline "$(hack/released-node.sh 7ee7e3b)"
#   hack/bench.sh build-cost --baseline "$(hack/released-node.sh c7dbcb5)"
#   hack/bench.sh costs --case pages,resume,lock
#   hack/bench.sh backup
#   hack/bench.sh console                                                      # the times of its pages, in Chromium
#   hack/bench.sh faults --case leader-killed --times 3
#   hack/bench.sh faults --case bad-member --members 3 --rounds 1
#   hack/bench.sh compare --only put --rounds 5 --update-docs docs/reference   # renews one workload on the page
#   hack/bench.sh report                                                       # the pages, from the stored results
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
start_log bench
trap stop_step EXIT

# Builds the pinned etcd as a program of its own, like etcd's releases. Inside the program that also
# contains CoreDNS and etcdctl, it would need more memory.
etcd_alone() {
  cd hack/tools
  CGO_ENABLED=0 go build -trimpath -ldflags "-s -w" -o "$RAFTERY_TOOLS/etcd-alone" go.etcd.io/etcd/server/v3
}

# The daily build doesn't optimise the load generator and the command line.
programs() {
  local optimized
  hack/build.sh raftery-node slowfs
  optimized=$(PROFILE=release hack/build.sh raftery raftery-bench)
  cp --remove-destination "$optimized"/{raftery,raftery-bench} "$RAFTERY_BIN_DIR"
}

go_load() {
  CGO_ENABLED=0 go -C bench/load build -trimpath -o "$RAFTERY_BIN_DIR/raftery-load" .
}

if [ "${1:-}" = report ]; then
  step "building the load generator" hack/build.sh raftery-bench
  trap - EXIT
  exec "$RAFTERY_BIN_DIR/raftery-bench" "$@"
fi
prepare_host
step "building Go programs" hack/tools/build.sh
step "building etcd" etcd_alone
step "building Raftery and the load generator" programs
step "building the load generator in Go" go_load
build="build of the tests"
# The console's benchmark runs the programs of the tests.
if [[ ${OPTIMIZED:-1} != 0 && $* != console && " $* " != *" --help "* ]]; then
  step "building the node as for a release" hack/optimized-node.sh
  RAFTERY_BENCH_NODE=$(hack/optimized-node.sh)
  export RAFTERY_BENCH_NODE
  build="profile-guided build"
fi
trap - EXIT
# Use a directory on the disk. If the directory for temporary files is in memory, a sync costs
# nothing.
export TMPDIR=$CHECKOUT_CACHE/bench
mkdir -p "$TMPDIR"
bench=$RAFTERY_BIN_DIR/raftery-bench
commit="$(git describe --always --dirty --exclude '*' 2> /dev/null || echo "an unknown commit") ($build)"
case $* in
  '')
    "$bench" headline --playground-node "$RAFTERY_BIN_DIR/raftery-node" --write-docs docs/reference --commit "$commit"
    "$bench" cloud --write-docs docs/reference --commit "$commit"
    exec "$bench" compare --growth --rounds 5 --seconds 2 --warm-up 1 --keys 10000 --write-docs docs/reference --commit "$commit"
    ;;
  console) exec tests/console/run.sh bench ;;
  faults* | cloud* | headline* | compare*-docs*) exec "$bench" "$@" --commit "$commit" ;;
  *) exec "$bench" "$@" ;;
esac
