#!/bin/bash
# Runs the cases of tests/table.toml, which take too long for `make test`, one after the other. The cases that only
# compute run during the others, at a low priority. Continues after a failure, records each result in
# tests/soak-results.tsv, and ends with a summary.
#
#   CASE="NAME..."  runs only these cases
#   BUDGET=MINUTES  runs the cases that have not run for the longest time, as far as they are expected to fit
#   FOR=SECONDS     sets the duration of searches with new seeds, which is 15 minutes by default
#   soak.sh list    prints the cases and their latest results
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
# shellcheck source=hack/needs.sh
. "$ROOT/hack/needs.sh"
cd "$ROOT"

SEARCH_SECONDS=${FOR:-900}
export RAFTERY_RELEASED_OPTIMIZED=${RAFTERY_RELEASED_OPTIMIZED:-0}
cargo_tests=(cargo test --locked --workspace --no-fail-fast)
processes=("${cargo_tests[@]}" --test processes)

# The table's `run` commands call the functions below. These variables describe the running case: CASE_ABOUT,
# CASE_EXPECT, and its tests as the array CASE_TESTS for `cargo test` and as CASE_FILTER for nextest.

# script COMMAND...: runs the only or the last step of a case, and shows the expected lines of its output.
script() {
  step "$CASE_ABOUT" "$@"
  [ -z "$CASE_EXPECT" ] || grep -E "$CASE_EXPECT" "$STEP_LOG" | tail -n 100 || die "no line of $STEP_LOG matches $CASE_EXPECT"
}

short_form() { script "${processes[@]}" -- --test-threads=1 --show-output --include-ignored "${CASE_TESTS[@]}"; }

long_form() { RAFTERY_SOAK=1 short_form; }

# on_file_systems COMMAND: runs the command once for each file system that the tests' volumes can have.
on_file_systems() {
  local name
  for name in ext4 xfs btrfs fuse; do CASE_ABOUT="$name: $CASE_ABOUT" RAFTERY_FILE_SYSTEM=$name "$1"; done
}

older_etcds() { step "providing etcd 3.4, 3.5 and 3.6" hack/tools/older-etcds.sh; }

buckets() {
  step "installing Azurite" hack/tools/azurite.sh
  step "installing SeaweedFS" hack/tools/conda.sh seaweedfs
  long_form
}

matrix() {
  step "installing all clients of the matrix" hack/tools/matrix-clients.sh soak
  long_form
}

patroni() {
  step "installing Patroni and PostgreSQL" hack/tools/patroni.sh
  RAFTERY_PATRONI=$(tail -n 1 "$STEP_LOG") long_form
}

# The allocator must return freed memory at once, which would otherwise hide the member's own use.
steady() { MIMALLOC_PURGE_DELAY=0 long_form; }

simulator() {
  FOR=$SEARCH_SECONDS step "simulator, new seeds" hack/sim.sh
  tail -n 20 "$STEP_LOG"
}

# Searches new seeds in which disks go back to volume snapshots.
lies() {
  LIES=1 FOR=$SEARCH_SECONDS step "simulator, restored volumes" hack/sim.sh
  tail -n 40 "$STEP_LOG"
}

# Simulates 1,000 hours of sound clusters, or HOURS, in which no member may be blamed.
sound-hours() {
  step "simulator, hours of sound clusters" "$(hack/build.sh sim)/sim" --hours "${HOURS:-1000}"
  tail -n 1 "$STEP_LOG"
}

# Searches for harmful peer messages, snapshots, requests, JSON documents and files of etcd, all at the same time.
fuzz() {
  local name status=0
  local -A searches=(
    [messages]="--test fuzz --" [snapshots]="--test store -- forged" [requests]="--lib -- no_request_harms"
    [JSON]="--lib -- no_json_document_harms" [files]="--lib -- no_damaged_file_makes"
  )
  for name in "${!searches[@]}"; do
    # shellcheck disable=SC2086 # The value has several arguments.
    RAFTERY_FUZZ_SECONDS=$SEARCH_SECONDS start_step "random $name" "${cargo_tests[@]}" ${searches[$name]} --show-output
  done
  for name in "${!searches[@]}"; do
    { await_step "random $name" && grep '^figure: ' "$STEP_LOG"; } || status=1
  done
  ((status == 0)) || die "fuzz: a search failed or didn't run"
}

# walks TEST...: runs the operator's planner against a model of Kubernetes with random faults. Full optimisation halves
# the time; it gets a directory of its own, so that the daily build stays as it is.
walks() {
  local optimized=(--config=profile.dev.package.{'"*"',raftery-plan,raftery-walks}.opt-level=3)
  CARGO_TARGET_DIR=$CARGO_TARGET_DIR/walks RAFTERY_WALK_STEPS=10000000 step "ten million steps of random walks" \
    cargo test --locked --package raftery-walks --test walks "${optimized[@]}" -- --show-output "$@"
  grep '^figure: ' "$STEP_LOG" || die "walks: the test didn't run"
}

backup-walks() {
  RAFTERY_WALKS=100000 step "100,000 walks through a backup's life" "${cargo_tests[@]}" --test backup_walks -- --show-output
  grep '^figure: ' "$STEP_LOG" || die "backup-walks: the test didn't run"
}

# Simulates how blank nodes agree on founders, with twenty times as many seeds.
founders() {
  RAFTERY_SOAK=1 step "simulated first starts" "${cargo_tests[@]}" --lib -- simulation_test
  grep -E 'ok\. [1-9][0-9]* passed' "$STEP_LOG" || die "founders: the tests didn't run"
}

# Lets bits rot in many more stores than `make test` does.
store-rot() {
  RAFTERY_SOAK=1 step "rot in the store" "${cargo_tests[@]}" --test store -- rot::
  grep -E 'ok\. [1-9][0-9]* passed' "$STEP_LOG" || die "store-rot: the tests didn't run"
}

# Measures the operator with 200 RaftClusters, and gives them all a bad image. The tests start their own control plane.
fleet() {
  PROFILE=release step "building the operator as for a release" hack/build.sh --static raftery-operator
  RAFTERY_MEASURED_OPERATOR=$RAFTERY_BIN_DIR/release/static/raftery-operator RAFTERY_SOAK=1 step "200 RaftClusters with stand-ins for their pods" \
    "${cargo_tests[@]}" --test kubernetes -- --include-ignored --test-threads=1 --nocapture "${CASE_TESTS[@]}"
  grep -o 'figure: .*' "$STEP_LOG" || die "fleet: the tests didn't run"
}

# load_store STORE: puts the load of 5,000 pods and 500 nodes on a new Kubernetes with this store. Then kills a
# member of the store every 20 seconds, KILLS times.
load_store() {
  local devcluster=$RAFTERY_DEVCLUSTER
  step "starting a cluster with the store $1" env STORE="$1" "$devcluster/up"
  CARGO_NET_OFFLINE=true RAFTERY_SOAK=1 step "5,000 pods and 500 nodes on $1" \
    "$devcluster/run" "${cargo_tests[@]}" --test kubernetes -- --nocapture keeps_all_objects
  grep -o 'figure: .*' "$STEP_LOG" || die "the test didn't run"
  "$devcluster/down"
}

store() {
  KILLS=0 load_store etcd-3
  KILLS=0 load_store raftery
  KILLS=$((SEARCH_SECONDS / 20)) load_store raftery
}

# Moves a running Kubernetes from three members of etcd to Raftery.
store-move() {
  local devcluster=$RAFTERY_DEVCLUSTER
  step "building the tests" hack/nextest.sh --no-run --test kubernetes
  "$devcluster/down"
  step "starting a cluster with the store etcd-3" env STORE=etcd-3 "$devcluster/up"
  CARGO_NET_OFFLINE=true step "raftery-node starts with etcd's flags" \
    "$devcluster/run" "${cargo_tests[@]}" --test kubernetes -- --ignored --nocapture "${CASE_TESTS[@]}"
  grep -o 'figure: .*' "$STEP_LOG" || die "the test didn't run"
  "$devcluster/down"
}

# Runs the Kubernetes tests of CI, and those of CASE_FILTER that are not ignored.
newest_kubernetes() {
  local devcluster=$RAFTERY_DEVCLUSTER store=${STORE:-raftery}
  local -x KUBERNETES=newest
  step "building the newest Kubernetes" hack/tools/build.sh coredns
  step "building images" hack/image.sh
  step "building the tests" hack/nextest.sh --no-run --test kubernetes
  "$devcluster/down"
  step "starting a cluster with the store $store" env STORE="$store" LOST_AFTER=600 "$devcluster/up" "${TEST_IMAGES[@]}"
  CARGO_NET_OFFLINE=true step "Kubernetes on $store" "$devcluster/run" hack/nextest.sh --test kubernetes \
    --profile kubernetes --ignore-default-filter --filterset "($(table filter kubernetes ci)) or $CASE_FILTER"
  "$devcluster/down"
}

# some_kubernetes_tests [ARCHIVE...]: runs the tests of CASE_FILTER, ignored ones too, on a new cluster with the
# product's images and these archives.
some_kubernetes_tests() {
  local devcluster=$RAFTERY_DEVCLUSTER
  step "building images" hack/image.sh product
  step "building the tests" hack/nextest.sh --no-run --test kubernetes
  "$devcluster/down"
  step "starting a cluster" "$devcluster/up" "$IMAGES_DIR"/raftery-{node,operator}.tar "$@"
  CARGO_NET_OFFLINE=true step "tests with Kubernetes" "$devcluster/run" hack/nextest.sh --test kubernetes \
    --profile kubernetes --ignore-default-filter --run-ignored all --success-output final --filterset "$CASE_FILTER"
  grep -E '^ +PASS ' "$STEP_LOG" | sort -u
  grep -o 'figure: .*' "$STEP_LOG" | sort -u || true
  "$devcluster/down"
}

networks() {
  local family
  for family in ipv6 dual; do IP_FAMILY=$family DNS_CACHE=30 some_kubernetes_tests; done
}

disruptions() {
  step "building all images" hack/image.sh
  some_kubernetes_tests "${TEST_IMAGES[@]}"
}

# The examples run with enforced NetworkPolicies, cert-manager and the Prometheus Operator.
neighbours() {
  command -v ipset > /dev/null || die "the case neighbours needs the program ipset; install the package of that name"
  step "building kube-router, cert-manager and the Prometheus Operator" hack/neighbours/build.sh
  some_kubernetes_tests
}

# tests_with_release COMMIT: runs tests that install the chart and the images of an earlier release.
tests_with_release() {
  local commit=$1 release
  step "building the release $commit" hack/released-operator.sh "$commit"
  release=$(tail -n 1 "$STEP_LOG")
  step "building MongoDB's image" hack/image.sh mongodb-any-kernel
  RAFTERY_RELEASE=$release some_kubernetes_tests "$release"/images/*.tar "$IMAGES_DIR/mongodb-any-kernel.tar"
}

# A namespace with 1,000 MB is deleted, and its manifest is applied again. Two namespaces share a URL, a cluster stops
# while its backup fails, and a new Kubernetes restores from the bucket of an earlier one.
disaster() {
  local first='test(backup::the_same_manifest)' last='test(a_new_kubernetes_restores)'
  CASE_FILTER=$first RAFTERY_SOAK=1 some_kubernetes_tests
  local -x RAFTERY_KEPT_BUCKET=$CHECKOUT_CACHE/kept-bucket
  rm -rf "$RAFTERY_KEPT_BUCKET"
  mkdir -p "$RAFTERY_KEPT_BUCKET"
  CASE_FILTER="($CASE_FILTER) and not ($first or $last)" some_kubernetes_tests
  CASE_FILTER=$last some_kubernetes_tests
  rm -rf "$RAFTERY_KEPT_BUCKET"
}

# Restores in place. One of the tests kills the operator, so each runs alone.
restore-in-place() { NEXTEST_TEST_THREADS=1 some_kubernetes_tests; }

managed-mongodb() {
  step "building the images of two MongoDB versions" hack/image.sh mongodb mongodb-older
  some_kubernetes_tests "$IMAGES_DIR"/mongodb{,-older}.tar
}

mongodb-volume() {
  RAFTERY_SOAK=1 step "MongoDB's volume is fed three times its size" "${cargo_tests[@]}" --test mongodb -- --ignored --show-output volume::
  grep '^figure: ' "$STEP_LOG" || die "mongodb-volume: the test didn't run"
}

# The case minimal-debian builds from an empty cache, so this one takes finished programs.
sudo-demo() {
  step "linking static programs" hack/build.sh --static
  cp "$RAFTERY_BIN_DIR/demo" "$RAFTERY_BIN_DIR/static/"
  PROGRAMS=$RAFTERY_BIN_DIR/static script tests/machines/sudo-demo.sh
}

# The tests with processes run on the node of a real release.
optimized() {
  step "building the node as for a release" hack/optimized-node.sh
  install "$(hack/optimized-node.sh)" "$RAFTERY_BIN_DIR/"
  step "installing the Python client" hack/tools/python-client.sh
  step "building the clients of the matrix" hack/tools/matrix-clients.sh
  step "tests with processes" hack/nextest.sh --test processes --profile processes
  step "building the usual node again" hack/build.sh
}

# run_case NAME: runs in a subshell, which ends at the first failure.
run_case() {
  set +m
  # The case runs in the background, where sudo can't ask for a password.
  export RAFTERY_IN_STEP=1
  # The step with the cases in the background belongs to the parent shell.
  STEP_PIDS=()
  trap stop_step EXIT
  start_log "soak/$1"
  # This also replaces a node that a failed case has left.
  [ "$lane" = background ] || step "building node and tools" hack/build.sh
  eval "$CASE_RUN"
}

# Prints why this machine can't run the case, or nothing.
missing_need() {
  local need output
  for need in $CASE_NEEDS; do
    output=$(probe "$need" 2>&1) || { tail -n 1 <<< "$output" | sed 's/^error: //' && return; }
  done
}

# Prints the CPU seconds of this script's child processes that have ended.
cpu_seconds() { awk '{ print int(($(NF - 36) + $(NF - 35)) / 100) }' /proc/$$/stat; }

# run_and_record NAME
run_and_record() {
  local began=$SECONDS cpu commit result=passed reason seconds variables
  printf '\n== %s\n' "$1"
  commit=$(git rev-parse --short=8 HEAD 2> /dev/null || say unknown)
  # The results of an earlier case are no change to what is tested.
  [ -z "$(git status --porcelain -- . ":!$results" 2> /dev/null)" ] || commit+=-dirty
  variables=$(table case "$1")
  eval "$variables"
  cpu=$(cpu_seconds) reason=$(missing_need)
  if [ -n "$reason" ]; then
    result=skipped
  else
    # Without job control, the case and its tests would ignore SIGINT.
    set -m
    run_case "$1" 3<&- < /dev/null &
    running=$!
    set +m
    wait $running || result=FAILED
    running=
  fi
  seconds=$((SECONDS - began)) cpu=$(($(cpu_seconds) - cpu))
  # The time in which a case has waited for other cases doesn't count.
  if [ "$lane" = background ] && ((cpu < seconds)); then seconds=$cpu; fi
  table record -- "$1" $result "$commit" $seconds "$reason"
  summary+=("$(printf '%-12s %s, ' $result "$1")${reason:-in $((seconds / 60)) min $((seconds % 60)) s}")
  if [[ $result = FAILED && $lane != background ]]; then "$RAFTERY_DEVCLUSTER/down" || true; fi
}

# run_cases WEIGHTS: runs the planned cases whose weight matches this regular expression.
run_cases() {
  local expected
  while read -r -u 3 name expected _; do
    if [ -n "$deadline" ] && ((EPOCHSECONDS + expected > deadline)); then
      summary+=("postponed    $name, which is expected to take $(((expected + 59) / 60)) min")
    else
      run_and_record "$name"
    fi
  done 3< <(grep -E " ($1)$" <<< "$plan")
}

# count RESULT...: prints how many cases have one of these results.
count() { printf '%s\n' "${summary[@]}" | grep -cE "^($(IFS='|' && say "$*")) " || true; }

finish() {
  local status=$?
  stop_step
  if [ -n "$running" ]; then
    kill -TERM "$running" 2> /dev/null || true
    wait "$running" || true
    summary+=("interrupted  $name")
  fi
  [ "$lane" = background ] || "$RAFTERY_DEVCLUSTER/down" || status=1
  printf '\nCases:\n'
  printf '%s\n' "${summary[@]}"
  say "latest results, to commit: $results; logs: $CHECKOUT_CACHE/log/soak"
  say "$(count passed) passed, $(count FAILED) failed"
  exit $((status != 0 || $(count FAILED) != 0))
}

prepare() {
  own_target
  prepare_host
  step "finding or installing Go, OpenSSL, procps and protoc" provide go openssl procps protoc
  step "building etcdctl and other Go programs" hack/tools/build.sh
  step "installing MongoDB" hack/tools/mongodb.sh
  step "installing MinIO" hack/tools/conda.sh minio
  step "building node and tools" hack/build.sh
  step "building the tests" "${processes[@]}" --no-run
}

# This script calls itself with the argument `background`, to run the cases that only compute.
[[ ${BUDGET:-1} =~ ^[1-9][0-9]*$ && $* =~ ^(list|background)?$ ]] || die 'usage: [CASE="NAME..."] [BUDGET=MINUTES] soak.sh [list]'
provide python
results=tests/soak-results.tsv lane=${1:-foreground} running='' summary=()
if [ "${1:-}" = list ]; then table results; exit; fi
plan=$(table plan ${BUDGET:+--stalest-first} --cases="${CASE:-}")
deadline=${RAFTERY_SOAK_DEADLINE:-${BUDGET:+$((EPOCHSECONDS + BUDGET * 60))}}

# Use a separate development cluster, so that the one of `make demo` is neither used nor removed.
export RAFTERY_DEVCLUSTER_NAME=soak
trap finish EXIT
trap 'exit 1' INT TERM
if [ "$lane" = foreground ]; then
  # The logs of cases that don't run now are kept.
  start_log soak/preparation
  prepare
fi

status=0 background=$(awk '$3 == "background" { printf "%s ", $1 }' <<< "$plan")
if [[ $lane = foreground && $background && $plan = *\ alone* ]]; then
  RAFTERY_SOAK_DEADLINE=$deadline CASE=$background start_step "cases in the background" hack/idle.sh hack/soak.sh background
  run_cases alone
  await_step "cases in the background" || status=1
  mapfile -t -O ${#summary[@]} summary < <(sed -n '/^Cases:$/,$p' "$STEP_LOG" | grep -E '^(passed|FAILED|skipped|postponed) ')
  run_cases quiet
else
  run_cases 'alone|background|quiet'
fi
[ "$lane" = background ] || (($(count passed FAILED skipped) > 0)) || die "no case fits into BUDGET=$BUDGET minutes"
exit $status
