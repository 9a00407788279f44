#!/bin/bash
# Runs every kind of test: unit tests and simulations, deliberate defects, processes on this machine, the release
# archive, and a real Kubernetes cluster. This is the development cluster, or with RAFTERY_USE_KUBECONFIG=1 the cluster
# of KUBECONFIG. Only the development cluster uses sudo. Tests that this machine doesn't allow are skipped; see
# hack/needs.sh. Ends with the times of its steps, the slowest tests, the skipped ones, and the line "N passed, N failed".
#
#   DEPTH=full      also the tests that take minutes; .ci/run sets it
#   SKIPS=fail      a skipped test counts as failed; .ci/run sets it
#   HURRY_AT=TIME   if the tests in the development cluster begin after this Unix time, the long ones are left out, and named
#   test.sh unit    only unit tests, simulations and deliberate defects
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
. "$ROOT/hack/needs.sh"
cd "$ROOT"
[[ "${DEPTH:=normal} ${SKIPS:=list} $*" =~ ^(normal|full)\ (list|fail)\ (unit)?$ ]] ||
  die "usage: [DEPTH=full] [SKIPS=fail] test.sh [unit]"
hack/preflight.sh build
start_log test
passed=0 failed=0 skipped=0 done= mutants= has_cluster= left_out=
# For each need: why this machine lacks it, or nothing; and the names of the tests that were skipped for it.
declare -A lack=() skips=()
# Use a separate development cluster, so that the one of `make demo` is neither used nor removed.
export RAFTERY_DEVCLUSTER_NAME=test
devcluster=$RAFTERY_DEVCLUSTER

finish() {
  local status=$? need
  stop_step
  if [ -n "${mutants:-}" ]; then kill -TERM -- "-$mutants" 2> /dev/null || true; fi
  if [ -z "${done:-}" ] && ((status == 0 || failed == 0)); then failed=$((failed + 1)); fi
  if [ -n "${has_cluster:-}" ]; then "$devcluster/down" || failed=$((failed + 1)); fi
  printf '\nSteps:\n'
  printf '%s\n' "${STEP_TIMES[@]}"
  printf '\nSlowest tests:\n'
  sed -nE 's/^ +(PASS|FAIL|LEAK|TIMEOUT) \[ *([0-9]+)\.[0-9]+s\] +(\([ 0-9/]+\) )?raftery-/\2 /p' "$LOG_DIR"/*.log |
    sort -rn | awk '!seen[$2, $3]++ && ++n <= 10 { printf "%5d s  %s %s\n", $1, $2, $3 }' || true
  for need in "${!skips[@]}"; do printf '\nSkipped, because %s:\n%s' "${lack[$need]}" "${skips[$need]}"; done
  [ -z "$left_out" ] || printf '\nNOT RUN, because this machine has taken too long to get to them:\n%s\n' "$left_out"
  say
  [ "$DEPTH" = full ] || say "DEPTH=full adds the tests that take minutes"
  say "took $(((SECONDS - STEPS_BEGAN) / 60)) min $(((SECONDS - STEPS_BEGAN) % 60)) s; logs: $LOG_DIR"
  if [ "$SKIPS" = fail ] && ((skipped)); then
    say "$skipped skipped, which count as failed with SKIPS=fail"
    failed=$((failed + skipped))
  else
    say "$skipped skipped"
  fi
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

# has NEED: probes once.
has() {
  if [ -z "${lack[$1]+known}" ]; then
    lack[$1]=
    probe "$1" > "$LOG_DIR/probe-$1" 2>&1 < /dev/null ||
      lack[$1]=$(tail -n 1 "$LOG_DIR/probe-$1" | sed 's/^error: //' | grep . || say "the probe for $1 failed")
  fi
  [ -z "${lack[$1]}" ]
}

# skip NEED NAME...
skip() {
  local name
  for name in "${@:2}"; do skips[$1]+="    $name"$'\n' skipped=$((skipped + 1)); done
}

# check_with NEEDS NAME COMMAND...
check_with() {
  local need
  for need in $1; do has "$need" || { skip "$need" "$2" && return; }; done
  check "${@:2}"
}

# list_tests BINARY OPTION...: writes the names of its tests into the file BINARY.tests. Builds as hack/nextest.sh does.
list_tests() {
  "$(hack/tools/conda.sh nextest)/cargo-nextest" nextest list --locked --workspace --cargo-quiet --color never \
    --message-format oneline --test "$@" > "$LOG_DIR/$1.tests"
}

# select_tests BINARY OPTION...: skips those of its tests whose needs are lacking. Sets `allowed` to a filter for all others.
select_tests() {
  local need binary prefixes prefix names
  allowed='all()'
  list_tests "$@" --ignore-default-filter
  while read -r need binary prefixes; do
    [ "$binary" = "$1" ] || continue
    for prefix in $prefixes; do
      mapfile -t names < <(grep -F " $prefix" "$LOG_DIR/$1.tests")
      ((${#names[@]})) || die "hack/needs.sh: no test of $1 has a name that starts with $prefix"
      if has "$need"; then continue; fi
      skip "$need" "${names[@]}"
      allowed+=" and not (binary($1) and test(/^$prefix/))"
    done
  done <<< "$NEEDS"
}

# Saves the state of the cluster after a failed test, before the cluster is removed.
evidence() {
  local dir=$LOG_DIR/cluster
  mkdir -p "$dir"
  "$devcluster/run" kubectl get all,pvc,raftclusters --all-namespaces --output wide > "$dir/objects.txt" 2>&1 || true
  "$devcluster/run" kubectl get raftclusters --all-namespaces --output yaml > "$dir/raftclusters.yaml" 2>&1 || true
  "$devcluster/run" kubectl get events --all-namespaces --sort-by=.lastTimestamp > "$dir/events.txt" 2>&1 || true
  (. "$devcluster/env.sh" && for n in $NODES; do "$devcluster/run" cp -r "$STATE/$n/var/log/pods" "$dir/pods-$n"; done) || true
  (. "$devcluster/env.sh" && "$devcluster/run" cp -r "$STATE/cp/log" "$dir/control-plane") || true
  say "          state of the cluster: $dir"
}

unchanged_host() { "$devcluster/hoststate" | diff "$LOG_DIR/host-before" -; }

# The search for deliberate defects runs beside other steps, with the CPU time that they leave.
start_mutants() {
  # Linux may share the CPU equally among sessions, such as those of the cluster's programs. So it gets a session with a
  # low priority, which `finish` can kill as a whole.
  setsid bash -c 'echo 19 2> /dev/null > /proc/self/autogroup; nice -n 19 hack/mutants.sh && touch "$0"' \
    "$LOG_DIR/mutants.passed" > "$LOG_DIR/mutants.out" 2>&1 < /dev/null &
  mutants=$!
}

mutants_passed() {
  tail --lines=+1 --follow --pid="$mutants" "$LOG_DIR/mutants.out"
  rm "$LOG_DIR/mutants.passed"
}

# Unit tests are ignored if they need other programs, so that a plain `cargo test` passes.
unit=(hack/nextest.sh --run-ignored all)
kubernetes=(hack/nextest.sh --test kubernetes --profile kubernetes)
if [ "$DEPTH" = full ]; then
  unit+=(--ignore-default-filter) kubernetes+=(--ignore-default-filter)
else
  # One defect of each patch.
  export DEFECT=AnswerVoteBeforeSync,AppendFromOldStream,AdmitAtOnce,BurstsAreWorseLinks,DropTombstone,AcknowledgeBeforeSync,DeleteReadyPod,LossIsGap
fi

unit_tests() {
  step "finding or installing Go, OpenSSL, procps and protoc" provide go openssl procps protoc
  step "installing MongoDB" hack/tools/mongodb.sh
  step "building the tests" hack/nextest.sh --no-run
  select_tests mongodb --run-ignored all
  suite "unit tests and simulations" "${unit[@]}" --filterset "$allowed"
}

if [ "${1:-}" = unit ]; then
  unit_tests
  check "deliberate defects are found" hack/mutants.sh
  done=1
  exit
fi

# First, because sudo may ask for a password.
if [ "${RAFTERY_USE_KUBECONFIG:-}" = 1 ]; then
  prepare_host
  lack[devcluster]="RAFTERY_USE_KUBECONFIG=1 replaces the development cluster"
elif reason=$(hack/preflight.sh possible); then
  lack[devcluster]=
  prepare_host || lack[devcluster]="hack/preflight.sh could not prepare this machine for the development cluster"
else
  lack[devcluster]=${reason:?hack/preflight.sh failed without a reason}
fi
has devcluster || say "Some tests will be skipped, because ${lack[devcluster]}."

step "finding or installing protoc and Python" provide protoc python
step "installing Kubernetes and Helm, building etcd" hack/tools/build.sh
step "installing the Python client" hack/tools/python-client.sh
step "installing MinIO" hack/tools/conda.sh minio
step "installing Prometheus" hack/tools/conda.sh prometheus
step "building node and operator" hack/build.sh
unit_tests
# These have `test = false`, so they are only built and run when they are named.
step "building the end-to-end tests" hack/nextest.sh --no-run --test processes --test kubernetes
select_tests processes
suite "tests with processes" hack/nextest.sh --test processes --profile processes --filterset "$allowed"
check_with network "the guides that need no Kubernetes" tests/manual/local-guides.sh
check "Prometheus scrapes a cluster and the operator" tests/monitoring/scrape.sh
say "        looking for a browser"
check_with browser "the console and the playground in Chromium" tests/console/run.sh
start_mutants
check "micromamba is downloaded" tests/machines/micromamba.sh
check "missing requirements are reported" tests/machines/preflight.sh
check "a clone reuses only crates of the same files" tests/machines/reuse-build.sh
check_with devcluster "only the cluster's changes of the host count" tests/machines/hoststate.sh
check_with static "only images need static glibc" tests/machines/linker.sh
check_with static "every user can use the images" tests/release/image-modes.sh
check "the archives and the manifest for krew" tests/release/krew.sh
check "the release is pushed to a registry" tests/release/push.sh
dist=$CHECKOUT_CACHE/dist static=$RAFTERY_BIN_DIR/static
if has static; then
  step "linking static programs" hack/build.sh --static raftery-node raftery-operator raftery
  # With the code of the tests. `make soak CASE=optimized` tests the node of a real release.
  step "building the release" env -u REGISTRY DIST="$dist" PROGRAMS="$static" hack/dist.sh
fi
check_with static "the release archive serves" tests/release/archive.sh "$dist"
check_with "static mounts" "static programs look up names" tests/release/name-lookup.sh "$static"

installations() {
  [ "$DEPTH" = full ] || return 0
  check_with devcluster "install.yaml of the release" "$devcluster/run" tests/release/cluster.sh "$dist"
  check_with devcluster "the guides for installing and connecting" "$devcluster/run" tests/manual/guides.sh "$dist"
}

# Call this after select_tests.
hurry_if_late() {
  ((EPOCHSECONDS > ${HURRY_AT:-EPOCHSECONDS})) || return 0
  mv "$LOG_DIR"/kubernetes.{tests,all}
  list_tests kubernetes --profile hurried
  left_out=$(grep -vxFf "$LOG_DIR"/kubernetes.{tests,all} | sed 's/^/    /')
  kubernetes=(hack/nextest.sh --test kubernetes --profile hurried)
}

if [ "${RAFTERY_USE_KUBECONFIG:-}" = 1 ]; then
  step "building images" hack/image.sh
  installations
  unset RAFTERY_DEVCLUSTER
  select_tests kubernetes
  suite "Kubernetes (of $KUBECONFIG)" "${kubernetes[@]}" --filterset "$allowed"
elif ! has devcluster; then
  installations
  list_tests kubernetes --ignore-default-filter
  mapfile -t names < "$LOG_DIR/kubernetes.tests"
  skip devcluster "${names[@]}"
else
  step "building images" hack/image.sh
  select_tests kubernetes
  "$devcluster/down"
  "$devcluster/hoststate" > "$LOG_DIR/host-before"
  has_cluster=1
  step "starting a cluster that stores its objects in Raftery" env STORE=raftery "$devcluster/up" "${TEST_IMAGES[@]}"
  before=$failed
  # There is no internet access inside the cluster's network, so Cargo must not try to fetch anything.
  export CARGO_NET_OFFLINE=true
  installations
  hurry_if_late
  suite "Kubernetes" "$devcluster/run" "${kubernetes[@]}" --filterset "$allowed"
  ((failed == before)) || evidence
  check "removing the development cluster" "$devcluster/down"
  check "the host's state is unchanged" unchanged_host
fi
check "deliberate defects are found" mutants_passed
mutants=
done=1
