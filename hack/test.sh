#!/bin/bash
# Runs all tests: unit tests, tests with processes on this machine, and tests with a real Kubernetes
# cluster. This is the development cluster, or with RAFTERY_USE_KUBECONFIG=1 the cluster of
# KUBECONFIG. Ends with the line "N passed, N failed".
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
start_log test
passed=0 failed=0
# Use a separate development cluster, so that the one of `make demo` is neither used nor removed.
export RAFTERY_DEVCLUSTER_NAME=test
devcluster=$RAFTERY_DEVCLUSTER

finish() {
  local status=$?
  stop_step
  if [ -z "${done:-}" ] && ((status == 0 || failed == 0)); then failed=$((failed + 1)); fi
  if [ "${RAFTERY_USE_KUBECONFIG:-}" != 1 ]; then "$devcluster/down" || failed=$((failed + 1)); fi
  say
  say "took $(((SECONDS - STEPS_BEGAN) / 60)) min $(((SECONDS - STEPS_BEGAN) % 60)) s; logs: $LOG_DIR"
  say "$passed passed, $failed failed"
  ((failed == 0)) || exit 1
}
trap finish EXIT

# suite NAME COMMAND...: a step that runs Rust tests; a failure is counted, not fatal.
suite() {
  local status=0 counts p f
  step "$@" || status=$?
  counts=$(sed -n 's/^test result: .* \([0-9]*\) passed; \([0-9]*\) failed;.*/\1 \2/p' "$STEP_LOG" |
    awk '{ p += $1; f += $2 } END { print p + 0, f + 0 }')
  read -r p f <<< "$counts"
  # The build failed, or a test ended the whole process.
  if ((status != 0 && f == 0)); then f=1; fi
  passed=$((passed + p)) failed=$((failed + f))
  sed -n 's/^figure: /          /p' "$STEP_LOG"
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

# Runs Kubernetes tests on the development cluster. There is no internet access inside its network, so Cargo
# must not try to fetch anything.
on_devcluster() { # name test...
  CARGO_NET_OFFLINE=true suite "$1" "$devcluster/run" "${cargo_tests[@]}" --test kubernetes -- --test-threads=4 --show-output "${@:2}"
}

# Runs a command. Meanwhile, the search for deliberate defects gets the CPU time that the command leaves.
beside_mutants() {
  local status=0
  { nice -n 19 hack/mutants.sh && touch "$LOG_DIR/mutants.passed"; } > "$LOG_DIR/mutants.log" 2>&1 &
  "$@" || status=$?
  say "waiting for the search for deliberate defects"
  wait $! || true
  return $status
}

mutants_passed() { cat "$LOG_DIR/mutants.log" && rm "$LOG_DIR/mutants.passed"; }

cargo_tests=(cargo test --release --locked --workspace --no-fail-fast)

step "checking this machine" hack/preflight.sh
step "installing Kubernetes, building etcd and helm" hack/tools/build.sh
step "installing MongoDB" hack/tools/mongodb.sh
step "installing the Python client" hack/tools/python-client.sh
step "building node and operator" hack/build.sh
# Always select the same packages. Another selection may enable other features, so that everything
# would be built again.
step "building the tests" "${cargo_tests[@]}" --no-run
step "building the end-to-end tests" "${cargo_tests[@]}" --no-run --test processes --test kubernetes
# The end-to-end tests have `test = false`, so they only run when they are named.
suite "unit tests and simulations" beside_mutants "${cargo_tests[@]}"
check "simulator: every deliberate defect is found" mutants_passed
suite "tests with processes" "${cargo_tests[@]}" --test processes -- --show-output
step "building images" hack/image.sh

if [ "${RAFTERY_USE_KUBECONFIG:-}" = 1 ]; then
  unset RAFTERY_DEVCLUSTER
  suite "Kubernetes (of $KUBECONFIG)" "${cargo_tests[@]}" --test kubernetes -- --test-threads=4 --show-output --skip store:: --skip alone::
else
  "$devcluster/down"
  "$devcluster/hoststate" > "$LOG_DIR/host-before"
  step "starting a cluster that stores its objects in etcd" env STORE=etcd "$devcluster/up"
  step "loading images into its nodes" "$devcluster/images-load" "${TEST_IMAGES[@]}"
  before=$failed
  on_devcluster "Kubernetes" --skip store::
  ((failed == before)) || evidence
  step "starting a cluster that stores its objects in Raftery" env STORE=raftery "$devcluster/up"
  step "loading images into its nodes" "$devcluster/images-load" "$IMAGES_DIR"/{raftery-node,raftery-operator,mongodb}.tar
  before=$failed
  check "demo on it" "$devcluster/run" "$RAFTERY_BIN_DIR/demo"
  on_devcluster "Kubernetes on Raftery" scaling keeps_all_objects
  ((failed == before)) || evidence
  check "removing the development cluster" "$devcluster/down"
  check "the host's state is unchanged" unchanged_host
fi
done=1
