#!/bin/bash
# Runs the tests that tests/table.toml selects for a depth. Ends with the times of its steps, the slowest tests, what did
# not run, and the line "N passed, N failed". The file times.tsv among the logs has the wall and CPU time of every step
# and test.
#
#   DEPTH=normal    unit tests, short simulations, and real processes on this machine. It never uses sudo or a system's
#                   package manager, and writes only to caches and temporary directories
#   DEPTH=full      also long searches, faults of disks, the console, the release archive, and a real Kubernetes. This is
#                   the development cluster, which uses sudo, or with RAFTERY_USE_KUBECONFIG=1 the cluster of KUBECONFIG.
#                   Tests that this machine doesn't allow are skipped
#   DEPTH=rest      only the tests that full adds to normal; .ci/run sets it after `make test`
#   SKIPS=fail      a skipped test counts as failed; .ci/run sets it
#   test.sh unit    only unit tests and simulations
#   test.sh table   runs no test, but builds them all and compares them with the table
#
# Builds and long searches run at a low priority while other tests wait. Tests that need a quiet machine run last.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
. "$ROOT/hack/needs.sh"
cd "$ROOT"
[[ "${DEPTH:=normal} ${SKIPS:=list} $*" =~ ^(normal|full|rest)\ (list|fail)\ (unit|table)?$ ]] ||
  die "usage: [DEPTH=full|rest] [SKIPS=fail] test.sh [unit|table]"
hack/preflight.sh build
case $DEPTH in
  normal) when=test && start_log test ;;
  full) when=ci && start_log test-all ;;
  rest) when=rest && start_log test-all ;;
esac
passed=0 failed=0 skipped=0 done= has_cluster= background=() left_out=()
# For each need: why this machine lacks it, or nothing; and the names of the tests that were skipped for it.
declare -A lack=() skips=()
# For each suite: a filterset for the tests that run.
declare -A allowed=()
# The names of all tests that must have run at the end.
expected=$LOG_DIR/expected-tests
# Use a separate development cluster, so that the one of `make demo` is neither used nor removed.
export RAFTERY_DEVCLUSTER_NAME=test
devcluster=$RAFTERY_DEVCLUSTER

finish() {
  local status=$? need
  stop_step
  # A failed test keeps its data and logs there.
  if [[ -n $temporary && (-n $is_interrupted || $failed = 0) ]]; then
    # Killed tests delete nothing, and may need a moment to end.
    rm -rf "$temporary" 2> /dev/null || { sleep 2 && rm -rf "$temporary"; } || true
  fi
  if [ -z "${done:-}" ] && ((status == 0 || failed == 0)); then failed=$((failed + 1)); fi
  if [ -n "${has_cluster:-}" ]; then "$devcluster/down" || failed=$((failed + 1)); fi
  printf '\nSteps, with wall and CPU time:\n'
  printf '%s\n' "${STEP_TIMES[@]}"
  printf '\nSlowest tests, with wall and CPU time:\n'
  sort -rn "$LOG_DIR/times.tsv" | awk -F '\t' '$4 ~ /^raftery-/ && ++n <= 10 { printf "%5d s %5d s  %s\n", $1, $2, $4 }' || true
  for need in "${!skips[@]}"; do printf '\nSkipped, because %s:\n%s' "${lack[$need]}" "${skips[$need]}"; done
  say
  if ((${#left_out[@]})); then
    say "Left out:"
    printf '  - %s\n' "${left_out[@]}"
    printf '%s\n\n' "'make test-all' also runs these. It uses sudo for Kubernetes, and first lists what it changes."
  fi
  say "took $(((SECONDS - STEPS_BEGAN) / 60)) min $(((SECONDS - STEPS_BEGAN) % 60)) s; logs: $LOG_DIR"
  if [ "$SKIPS" = fail ] && ((skipped)); then
    say "$skipped skipped, which count as failed with SKIPS=fail"
    failed=$((failed + skipped))
  else
    say "$skipped skipped"
  fi
  if [ -n "$is_interrupted" ]; then say "The run was interrupted, which counts as one failed test."; fi
  say "$passed passed, $failed failed"
  ((failed == 0)) || exit 1
}
temporary='' is_interrupted=''
trap finish EXIT
trap 'is_interrupted=1; exit 130' INT TERM
if [ "$DEPTH" = normal ]; then
  temporary=$(mktemp -d -t raftery.XXXX)
  chmod 1777 "$temporary"
  export TMPDIR=$temporary
fi

# suite NAME COMMAND...: a step that runs nextest; a failure is counted, not fatal.
suite() {
  start_step "$@"
  await_suite "$1"
}

# start_suite NAME COMMAND...: returns when nextest has started the tests, and no longer needs Cargo's lock.
start_suite() {
  start_step "$@"
  while step_runs "$1" && ! grep -q 'Starting.* test' "$STEP_LOG"; do sleep 0.2; done
}

await_suite() {
  local status=0 run p f
  await_step "$1" || status=$?
  read -r run p <<< "$(sed -nE 's/^ +Summary .*[] /]([0-9]+) tests? run: ([0-9]+) passed.*/\1 \2/p' "$STEP_LOG")"
  p=${p:-0} f=$((${run:-0} - p))
  # The build failed, or nextest itself.
  if (((status != 0 || p == 0) && f == 0)); then f=1; fi
  passed=$((passed + p)) failed=$((failed + f))
  say "          $p passed, $f failed"
}

# check NAME COMMAND...: a step that is one test.
check() {
  start_step "$@"
  await_check "$1"
}

await_check() {
  if await_step "$1"; then passed=$((passed + 1)); else failed=$((failed + 1)); fi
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

# admit NAME NEED...: expects a test to run if this machine has all its needs. Otherwise skips it, and fails.
admit() {
  local need
  for need in "${@:2}"; do
    has "$need" && continue
    skips[$need]+="    $1"$'\n' skipped=$((skipped + 1))
    return 1
  done
  say "$1" >> "$expected"
}

# list_tests SUITE OPTION...: writes all its tests into the file SUITE.json. Builds as hack/nextest.sh does.
list_tests() {
  own_target
  "$(hack/tools/conda.sh nextest)/cargo-nextest" nextest list --locked --workspace --message-format json \
    --run-ignored all --ignore-default-filter "${@:2}" > "$LOG_DIR/$1.json"
}

# compare_with_table SUITE
compare_with_table() {
  local target=()
  [ "$1" = unit ] || target=(--test "$1")
  step "listing the tests of the suite $1" list_tests "$1" "${target[@]}"
  check "the table fits the suite $1" table compare "$1" "$LOG_DIR/$1.json"
}

# select_tests SUITE [NEED]: admits the tests of this depth, which all have this additional need. Sets allowed[SUITE].
select_tests() {
  local tests binary name needs lacking='none()'
  compare_with_table "$1"
  tests=$(table tests "$1" $when "$LOG_DIR/$1.json")
  while read -r binary name needs; do
    admit "$binary $name" ${2:-} $needs || lacking+=" or (binary_id(=$binary) and test(=$name))"
  done <<< "$tests"
  allowed[$1]="($(table filter "$1" $when)) and not ($lacking)"
}

# run_scripts LIST WEIGHT: runs the scripts of the table that have this weight. Background scripts are only started.
run_scripts() {
  local rows row weight needs name command running=() limit=1
  if [ "$2" = light ]; then limit=3; fi
  rows=$(table scripts "$1" $when)
  mapfile -t rows <<< "$rows"
  for row in "${rows[@]}"; do
    IFS='|' read -r weight needs name command <<< "$row"
    if [ "$weight" != "$2" ] || ! admit "$name" $needs; then continue; fi
    if [ "$weight" = background ]; then
      start_background_step "$name" "$command"
      background+=("$name")
      continue
    fi
    start_step "$name" eval "$command"
    running+=("$name")
    while ((${#running[@]} >= limit)); do collect_scripts; done
  done
  while ((${#running[@]})); do collect_scripts; done
}

# Counts the scripts in `running` that have ended, and removes them. With a limit of one, waits for the script.
collect_scripts() {
  local name others=()
  sleep 0.2
  for name in "${running[@]}"; do
    if ((limit > 1)) && step_runs "$name"; then others+=("$name"); else await_check "$name"; fi
  done
  running=("${others[@]}")
}

# Counts each test as failed that was admitted but has left no line in times.tsv.
count_missing_tests() {
  local missing
  missing=$(comm -23 <(sort -u "$expected") <(cut -f 4 "$LOG_DIR/times.tsv" | sort -u))
  [ -n "$missing" ] || return 0
  printf '\nFAILED, because they did not run to their end:\n%s\n' "$(sed 's/^/    /' <<< "$missing")"
  failed=$((failed + $(wc -l <<< "$missing")))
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

# The filtersets of the table replace the default filters of the profiles.
nextest=(hack/nextest.sh --ignore-default-filter)
processes=("${nextest[@]}" --test processes --profile processes --filterset)
# Unit tests are ignored if they need other programs, so that a plain `cargo test` passes.
units=("${nextest[@]}" --run-ignored all --filterset)

# leave_out SUITE DESCRIPTION: notes how many tests of a listed suite only `make test-all` runs.
leave_out() {
  [ "$DEPTH" = normal ] || return 0
  table tests "$1" rest "$LOG_DIR/$1.json" >> "$LOG_DIR/left-out-$1"
  left_out+=("$(wc -l < "$LOG_DIR/left-out-$1") $2; see $LOG_DIR/left-out-$1")
}

provide_programs() {
  step "finding or installing Go, OpenSSL, procps, protoc and Python" provide go openssl procps protoc python
  table nextest | cmp --silent .config/nextest.toml || die ".config/nextest.toml differs from tests/table.toml; run: make fix"
}

case ${1:-} in
  table)
    provide_programs
    for name in unit processes kubernetes; do compare_with_table $name; done
    done=1
    exit
    ;;
  unit)
    provide_programs
    start_step "installing MongoDB" hack/tools/mongodb.sh
    step "building the tests" hack/nextest.sh --no-run
    await_step "installing MongoDB"
    select_tests unit
    suite "unit tests and simulations" "${units[@]}" "${allowed[unit]}"
    leave_out unit "long unit tests, simulations and searches"
    count_missing_tests
    done=1
    exit
    ;;
esac

if [ "$DEPTH" = normal ]; then
  provide_programs
  start_step "building etcd" hack/tools/build.sh etcd
  start_step "installing MongoDB" hack/tools/mongodb.sh
  step "building the node, the command line and the operator" hack/build.sh raftery-node raftery-playground raftery raftery-operator
  step "building the unit tests" hack/nextest.sh --no-run
  await_step "installing MongoDB"
  select_tests unit
  start_suite "unit tests and simulations" "${units[@]}" "${allowed[unit]}"
  # These have `test = false`, so they are only built and run when they are named.
  start_step "building the tests with processes" hack/nextest.sh --no-run --test processes
  await_suite "unit tests and simulations"
  await_step "building the tests with processes"
  await_step "building etcd"
  select_tests processes
  suite "tests with processes" "${processes[@]}" "${allowed[processes]}"
  run_scripts scripts light
  leave_out unit "long unit tests, simulations and searches"
  leave_out processes "tests with processes that take long, or need root or more programs"
  left_out+=("the tests on Kubernetes")
  mapfile -t -O ${#left_out[@]} left_out < <(table scripts scripts rest | cut -d '|' -f 3)
  count_missing_tests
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

tools_and_clients() {
  if has devcluster; then hack/tools/build.sh coredns; else hack/tools/build.sh; fi
  hack/tools/python-client.sh
  hack/tools/matrix-clients.sh
  hack/tools/crowd.sh
}

downloads() {
  hack/tools/mongodb.sh
  hack/tools/conda.sh minio
  hack/tools/conda.sh prometheus
  # The probe repeats this later, and reports why there is no browser.
  hack/tools/browser.sh || true
}

provide_programs
start_step "installing Kubernetes and Helm, building etcd and clients" tools_and_clients
start_step "installing MongoDB, MinIO, Prometheus and a browser" downloads
step "building node and operator" hack/build.sh
# These have `test = false`, so they are only built and run when they are named.
step "building the end-to-end tests" hack/nextest.sh --no-run --test processes --test kubernetes
await_step "installing Kubernetes and Helm, building etcd and clients"
await_step "installing MongoDB, MinIO, Prometheus and a browser"
select_tests processes
if [ "${RAFTERY_USE_KUBECONFIG:-}" = 1 ]; then select_tests kubernetes; else select_tests kubernetes devcluster; fi

heavy=$(table heavy processes)
start_suite "light tests with processes" "${processes[@]}" "${allowed[processes]} and not ($heavy)"
start_step "building the unit tests" hack/idle.sh hack/nextest.sh --no-run
await_suite "light tests with processes"
before=$failed
await_check "building the unit tests"

searches=$(table background) has_searches=
if ((failed == before)); then
  select_tests unit
  suite "unit tests" "${units[@]}" "${allowed[unit]} and not ($searches)"
  has_searches=1
fi

dist=$CHECKOUT_CACHE/dist static=$RAFTERY_BIN_DIR/static
if has static; then
  step "linking static programs" hack/build.sh --static raftery-node raftery-operator raftery
  # With the code of the tests. `make soak CASE=optimized` tests the node of a real release.
  check "building the release" tests/manual/readme-build.sh "$dist" "$static"
fi
has_kubernetes() { [ "${RAFTERY_USE_KUBECONFIG:-}" = 1 ] || has devcluster; }
if has_kubernetes; then start_step "building images" hack/idle.sh hack/image.sh; fi
run_scripts scripts light
run_scripts scripts alone
if has_kubernetes; then await_check "building images"; fi

# These only compute, and use the CPU time that the Kubernetes tests leave.
run_scripts scripts background
if [ -n "$has_searches" ]; then
  start_step "simulations and searches" hack/idle.sh "${units[@]}" "${allowed[unit]} and ($searches)" --test-threads 2
fi

kubernetes=("${nextest[@]}" --test kubernetes --profile kubernetes --filterset "${allowed[kubernetes]}")
if has devcluster; then
  "$devcluster/down"
  "$devcluster/hoststate" > "$LOG_DIR/host-before"
  has_cluster=1 before=$failed
  # None of these tests waits until a node counts as lost. On a busy host, kubelets can be late for more than a minute.
  check "starting a cluster that stores its objects in Raftery" \
    env STORE=raftery LOST_AFTER=600 "$devcluster/up" "${TEST_IMAGES[@]}"
  if ((failed == before)); then
    # There is no internet access inside the cluster's network, so Cargo must not try to fetch anything.
    export CARGO_NET_OFFLINE=true
    run_scripts cluster_scripts alone
    suite "Kubernetes" "$devcluster/run" "${kubernetes[@]}"
    ((failed == before)) || evidence
  fi
  check "removing the development cluster" "$devcluster/down"
  check "the host's state is unchanged" unchanged_host
else
  # This only lists them as skipped.
  run_scripts cluster_scripts alone
  if has_kubernetes; then suite "Kubernetes (of $KUBECONFIG)" env -u RAFTERY_DEVCLUSTER "${kubernetes[@]}"; fi
fi

if [ -n "$has_searches" ]; then await_suite "simulations and searches"; fi
for name in "${background[@]}"; do await_check "$name"; done
# In CI, `make verify` may still be running. Data that builds have left in the page cache would delay the tests' fsync.
step "waiting for a quiet machine" flock "$BACKGROUND_LOCK" sync --file-system "$CHECKOUT_CACHE"
suite "heavy tests with processes" "${processes[@]}" "${allowed[processes]} and ($heavy)"
run_scripts scripts quiet
count_missing_tests
done=1
