#!/bin/bash
# Runs every kind of test: unit tests and simulations, deliberate defects, processes on this machine, the release
# archive, and a real Kubernetes cluster. This is the development cluster, or with RAFTERY_USE_KUBECONFIG=1 the cluster
# of KUBECONFIG. Ends with the times of its steps, the slowest tests, and the line "N passed, N failed".
#
#   DEPTH=full      also the tests that take minutes; .ci/run sets it
#   test.sh unit    only the tests that need no root
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
case "${DEPTH:=normal} ${1:-}" in
  'normal ' | 'normal unit' | 'full ' | 'full unit') ;;
  *) die "usage: [DEPTH=full] test.sh [unit]" ;;
esac
start_log test
passed=0 failed=0 done= mutants= has_cluster=
# Use a separate development cluster, so that the one of `make demo` is neither used nor removed.
export RAFTERY_DEVCLUSTER_NAME=test
devcluster=$RAFTERY_DEVCLUSTER

finish() {
  local status=$?
  stop_step
  if [ -n "${mutants:-}" ]; then kill -TERM -- "-$mutants" 2> /dev/null || true; fi
  if [ -z "${done:-}" ] && ((status == 0 || failed == 0)); then failed=$((failed + 1)); fi
  if [ -n "${has_cluster:-}" ]; then "$devcluster/down" || failed=$((failed + 1)); fi
  printf '\nSteps:\n'
  printf '%s\n' "${STEP_TIMES[@]}"
  printf '\nSlowest tests:\n'
  sed -nE 's/^ +(PASS|FAIL|LEAK|TIMEOUT) \[ *([0-9]+)\.[0-9]+s\] +(\([ 0-9/]+\) )?raftery-/\2 /p' "$LOG_DIR"/*.log |
    sort -rn | awk '!seen[$2, $3]++ && ++n <= 10 { printf "%5d s  %s %s\n", $1, $2, $3 }' || true
  say
  say "took $(((SECONDS - STEPS_BEGAN) / 60)) min $(((SECONDS - STEPS_BEGAN) % 60)) s; logs: $LOG_DIR"
  say "$passed passed, $failed failed"
  ((failed == 0)) || exit 1
}
trap finish EXIT

# suite NAME COMMAND...: a step that runs nextest; a failure is counted, not fatal.
suite() {
  local status=0 run p f
  step "$@" || status=$?
  read -r run p <<< "$(sed -nE 's/^ +Summary .*[] /]([0-9]+) tests? run: ([0-9]+) passed.*/\1 \2/p' "$STEP_LOG")"
  p=${p:-0} f=$((${run:-0} - p))
  # The build failed, or nextest itself.
  if (((status != 0 || p == 0) && f == 0)); then f=1; fi
  passed=$((passed + p)) failed=$((failed + f))
  say "          $p passed, $f failed"
}

# check NAME COMMAND...: a step that is one test.
check() {
  if step "$@"; then passed=$((passed + 1)); else failed=$((failed + 1)); fi
}

# Saves the state of the cluster after a failed test, before the cluster is removed.
evidence() {
  local dir=$LOG_DIR/cluster
  mkdir -p "$dir"
  "$devcluster/run" kubectl get all,pvc,raftclusters --all-namespaces --output wide > "$dir/objects.txt" 2>&1 || true
  "$devcluster/run" kubectl get raftclusters --all-namespaces --output yaml > "$dir/raftclusters.yaml" 2>&1 || true
  "$devcluster/run" kubectl get events --all-namespaces --sort-by=.lastTimestamp > "$dir/events.txt" 2>&1 || true
  (. "$devcluster/env.sh" && for n in $NODES; do cp -r "$STATE/$n/var/log/pods" "$dir/pods-$n"; done) || true
  (. "$devcluster/env.sh" && cp -r "$STATE/cp/log" "$dir/control-plane") || true
  say "          state of the cluster: $dir"
}

unchanged_host() { "$devcluster/hoststate" | diff "$LOG_DIR/host-before" -; }

# The search for deliberate defects runs beside other steps, with the CPU time that they leave.
start_mutants() {
  # Job control gives it a process group of its own, which `finish` can kill as a whole.
  set -m
  { nice -n 19 hack/mutants.sh && touch "$LOG_DIR/mutants.passed"; } > "$LOG_DIR/mutants.out" 2>&1 < /dev/null &
  mutants=$!
  set +m
}

mutants_passed() {
  tail --lines=+1 --follow --pid="$mutants" "$LOG_DIR/mutants.out"
  rm "$LOG_DIR/mutants.passed"
}

unit=(hack/nextest.sh)
kubernetes=(hack/nextest.sh --test kubernetes --profile kubernetes)
if [ "$DEPTH" = full ]; then
  unit+=(--ignore-default-filter) kubernetes+=(--ignore-default-filter)
else
  # One defect of each patch.
  export DEFECT=AnswerVoteBeforeSync,AppendFromOldStream,DropTombstone,AcknowledgeBeforeSync,DeleteReadyPod,LossIsGap
fi

if [ "${1:-}" = unit ]; then
  step "installing MongoDB" hack/tools/mongodb.sh
  step "building the tests" hack/nextest.sh --no-run
  suite "unit tests and simulations" "${unit[@]}"
  check "deliberate defects are found" hack/mutants.sh
  done=1
  exit
fi

step "checking this machine" hack/preflight.sh
step "installing Kubernetes and Helm, building etcd" hack/tools/build.sh
step "installing MongoDB" hack/tools/mongodb.sh
step "installing the Python client" hack/tools/python-client.sh
step "installing MinIO" hack/tools/conda.sh minio
step "installing Prometheus" hack/tools/conda.sh prometheus
step "installing Chromium" hack/tools/browser.sh
step "building node and operator" hack/build.sh
step "building the tests" hack/nextest.sh --no-run
# These have `test = false`, so they are only built and run when they are named.
step "building the end-to-end tests" hack/nextest.sh --no-run --test processes --test kubernetes
suite "unit tests and simulations" "${unit[@]}"
suite "tests with processes" hack/nextest.sh --test processes --profile processes
check "the guides that need no Kubernetes" tests/manual/local-guides.sh
check "Prometheus scrapes a cluster and the operator" tests/monitoring/scrape.sh
check "the console and the playground in Chromium" tests/console/run.sh
# These need root or Go.
suite "MongoDB's first start and volume" hack/nextest.sh --test mongodb --run-ignored only
start_mutants
step "building images" hack/image.sh
dist=$CHECKOUT_CACHE/dist
# With the programs of the tests. `make soak CASE=optimized` tests the node of a real release.
step "building the release" env -u REGISTRY DIST="$dist" PROGRAMS="$RAFTERY_BIN_DIR" hack/dist.sh
check "the release archive serves" tests/release/archive.sh "$dist"
check "the release is pushed to a registry" tests/release/push.sh

if [ "${RAFTERY_USE_KUBECONFIG:-}" = 1 ]; then
  unset RAFTERY_DEVCLUSTER
  suite "Kubernetes (of $KUBECONFIG)" "${kubernetes[@]}" --filterset 'not test(/^(alone|store)::/)'
else
  "$devcluster/down"
  "$devcluster/hoststate" > "$LOG_DIR/host-before"
  has_cluster=1
  step "starting a cluster that stores its objects in Raftery" env STORE=raftery "$devcluster/up" "${TEST_IMAGES[@]}"
  before=$failed
  # There is no internet access inside the cluster's network, so Cargo must not try to fetch anything.
  export CARGO_NET_OFFLINE=true
  if [ "$DEPTH" = full ]; then
    check "install.yaml of the release" "$devcluster/run" tests/release/cluster.sh "$dist"
    check "the guides for installing and connecting" "$devcluster/run" tests/manual/guides.sh "$dist"
  fi
  suite "Kubernetes" "$devcluster/run" "${kubernetes[@]}"
  ((failed == before)) || evidence
  check "removing the development cluster" "$devcluster/down"
  check "the host's state is unchanged" unchanged_host
fi
check "deliberate defects are found" mutants_passed
mutants=
done=1
