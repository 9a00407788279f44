# Sourced by every script in hack/. Defines paths and helpers. No script writes build outputs into
# the checkout; they all go into the cache.

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)
export RAFTERY_CACHE=${RAFTERY_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/raftery}
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$RAFTERY_CACHE/target}

# Go would otherwise keep its usage counters among the user's settings.
export TEST_TELEMETRY_DIR=$RAFTERY_CACHE/go-telemetry
# Go programs are stripped, so the compiler need not write debug information.
if [[ ${GOFLAGS:-} != *-dwarf=false* ]]; then
  GOFLAGS="$(go env GOFLAGS 2> /dev/null || echo "${GOFLAGS:-}") -gcflags=all=-dwarf=false"
  export GOFLAGS
fi

# Programs of others for tests. Each state of their pinned versions and sources has a directory of its own.
TOOLS_HASH=$(cd "$ROOT/hack/tools" && cat go.sum *.go coredns/* build.sh <(grep -E " (helm|kubernetes)\)" conda.sh) kubernetes/* <(echo "${KUBERNETES:-}") | sha256sum | cut -c1-16)
export RAFTERY_TOOLS=$RAFTERY_CACHE/tools/$TOOLS_HASH/bin
# The subset that a client of an existing cluster needs. See hack/tools/clients.sh.
RAFTERY_CLIENTS=$RAFTERY_CACHE/tools/$TOOLS_HASH/clients

# MongoDB for tests and demo. See hack/tools/mongodb.sh.
MONGODB_VERSION=8.0.23
MONGODB_HOME=$RAFTERY_CACHE/mongodb-$MONGODB_VERSION
export RAFTERY_MONGOD=${RAFTERY_MONGOD:-$MONGODB_HOME/bin/mongod}

# The Python client for tests. See hack/tools/python-client.sh.
AETCD_VERSION=1.0.0
AETCD_HOME=$RAFTERY_CACHE/aetcd-$AETCD_VERSION
export RAFTERY_PYTHON=$AETCD_HOME/bin/python

# Several checkouts may share the cache, so each has a directory for its own outputs.
CHECKOUT_ID=$(printf %s "$ROOT" | sha256sum | cut -c1-6)
CHECKOUT_CACHE=$RAFTERY_CACHE/checkouts/$CHECKOUT_ID
export RAFTERY_BIN_DIR=$CHECKOUT_CACHE/bin
IMAGES_DIR=$CHECKOUT_CACHE/images
# The archives that the tests with Kubernetes need.
TEST_IMAGES=("$IMAGES_DIR"/{raftery-node{,-next,-crash,-old},raftery-operator{,-next},mongodb}.tar)
# See hack/neighbours/build.sh.
NEIGHBOURS=$CHECKOUT_CACHE/neighbours
LOG_DIR=${LOG_DIR:-$CHECKOUT_CACHE/log}

export RAFTERY_DEVCLUSTER=$ROOT/hack/devcluster
if [ "${RAFTERY_USE_KUBECONFIG:-}" = 1 ]; then export KUBECONFIG=${KUBECONFIG:-$HOME/.kube/config}; fi
# Links to the programs that the host lacks. See hack/tools/provide.sh.
PROVIDED=$RAFTERY_CACHE/provided
export PATH=$RAFTERY_TOOLS:$PROVIDED:$PATH
# Some distributions give only root these directories.
[[ :$PATH: == *:/usr/sbin:/sbin:* ]] || PATH+=:/usr/local/sbin:/usr/sbin:/sbin

say() { printf '%s\n' "$*"; }
die() { printf 'error: %s\n' "$*" >&2; exit 1; }

# at_least WANTED FOUND: compares two versions.
at_least() { printf '%s\n' "$1" "$2" | sort --version-sort --check=quiet; }

# need_target TRIPLE: fails unless Rust has the standard library for it.
need_target() { [ -d "$(rustc --print target-libdir --target "$1")" ] || die "Rust lacks the target $1; run: rustup target add $1"; }

# provide NAME...: puts these programs on PATH, from the host or else from conda-forge. Also works as a step.
provide() { "$ROOT/hack/tools/provide.sh" "$@" && hash -r; }

# Sets the array AS_ROOT to the words that run a command as root.
find_root() {
  if ((EUID == 0)); then
    AS_ROOT=()
  elif [ -n "${RAFTERY_ENTERED:-}" ]; then
    # See hack/devcluster/as-caller.
    AS_ROOT=(setpriv --reuid=0 --regid=0 --clear-groups --inh-caps=-all)
  else
    command -v sudo > /dev/null || die "the development cluster needs root, and sudo is not installed"
    # A step would hang if it asked for a password.
    AS_ROOT=(sudo ${RAFTERY_IN_STEP:+--non-interactive})
  fi
}

as_root() { find_root && "${AS_ROOT[@]}" env PATH="$PATH" "$@"; }

# prepare_host [cluster]: runs hack/preflight.sh at the terminal, where sudo can ask for a password. Then renews sudo's
# timestamp until this script ends, because steps can't ask.
prepare_host() {
  "$ROOT/hack/preflight.sh" "${1:-tests}" || return
  if ((EUID == 0)) || [ "${RAFTERY_USE_KUBECONFIG:-}" = 1 ]; then return; fi
  # timeout ends with 124 as long as this script runs.
  (while timeout --foreground 30 tail --pid=$$ --follow /dev/null; (($? == 124)); do
    sudo --non-interactive true || true
  done &) > /dev/null 2>&1
}

# Makes sure that the target directory contains this checkout's crates. Cargo identifies crates by
# their path within the workspace, so with a shared target directory it would mistake another
# checkout's crates for ours. If another checkout built last, remove the fingerprints of our crates,
# so that they are rebuilt. (`cargo clean --workspace` would leave integration tests.)
own_target() {
  local mark=$CARGO_TARGET_DIR/checkout
  if [ "$(cat "$mark" 2> /dev/null)" = "$ROOT" ]; then return; fi
  mkdir -p "$CARGO_TARGET_DIR"
  rm -rf "$CARGO_TARGET_DIR"/{,*/,*/*/}{debug,release}/build/raftery-*/*/fingerprint
  printf '%s\n' "$ROOT" > "$mark"
}

# copy_checkout DIRECTORY: replaces DIRECTORY with a copy of the checkout's files, in an empty Git repository. The
# files and directories keep their times, so that Cargo rebuilds nothing.
copy_checkout() {
  rm -rf "$1"
  GIT_CONFIG_GLOBAL=/dev/null git init --quiet "$1"
  git -C "$ROOT" ls-files -z --cached --others --exclude-standard |
    tar --create --directory="$ROOT" --null --files-from=- --ignore-failed-read | tar --extract --directory="$1"
  (cd "$1" && find . -name .git -prune -o -type d -exec touch --reference="$ROOT/{}" {} \;)
}

# table COMMAND...: reads tests/table.toml. Run `provide python` first.
table() { python3 -B "$ROOT/hack/table.py" "$@"; }

# shellcheck source=hack/timed.sh
. "$ROOT/hack/timed.sh"
STEP_NUMBER=0
STEPS_BEGAN=$SECONDS
# A line for each step that has ended: its wall and CPU seconds, and its name.
STEP_TIMES=()
# The process and the log of each step that has been started but not awaited, by its name.
declare -gA STEP_PIDS STEP_LOGS
# Background work holds a shared lock on this file, so that tests that need a quiet machine can wait for it.
BACKGROUND_LOCK=$CHECKOUT_CACHE/background.lock

# step NAME COMMAND...: runs COMMAND with its output in a log file, and appends its times to times.tsv. Prints the latest
# line of the log every ten seconds, and the end of the log if COMMAND fails. Returns the status of COMMAND.
step() {
  start_step "$@"
  await_step "$1"
}

# start_step NAME COMMAND...: starts a step, which runs in the background until `await_step NAME`.
start_step() {
  STEP_NUMBER=$((STEP_NUMBER + 1))
  mkdir -p "$LOG_DIR"
  STEP_LOG=$LOG_DIR/$(printf %02d $STEP_NUMBER)-${1//[^a-zA-Z0-9]/-}.log
  rm -f "$STEP_LOG.end"
  : > "$STEP_LOG"
  printf '[%4ds] %s\n' $((SECONDS - STEPS_BEGAN)) "$1"
  # Job control gives the command a process group of its own, which stop_step can kill as a whole.
  set -m
  (
    set +em
    export RAFTERY_IN_STEP=1 RAFTERY_TIMES=$LOG_DIR/times.tsv
    began=$EPOCHREALTIME
    (
      set -e
      "${@:2}"
    )
    status=$?
    record=$STEP_LOG.times
    RAFTERY_TIMES=$record record_times "$1" $status "$began"
    cat "$record" >> "$RAFTERY_TIMES"
    mv "$record" "$STEP_LOG.end"
  ) > "$STEP_LOG" 2>&1 < /dev/null &
  STEP_PIDS[$1]=$! STEP_LOGS[$1]=$STEP_LOG
  set +m
}

# start_background_step NAME SHELL-COMMAND: starts a step that tests wait for if they need a quiet machine.
start_background_step() { start_step "$1" flock --shared --close "$BACKGROUND_LOCK" bash -c "$2"; }

# step_runs NAME: the file is checked first, because the process ID of a step that has ended long ago may be reused.
step_runs() { [ ! -e "${STEP_LOGS[$1]}.end" ] && kill -0 "${STEP_PIDS[$1]}" 2> /dev/null; }

# await_step NAME: waits for a step and returns its status. Sets STEP_LOG to its log.
await_step() {
  # The times and the status remain as they are if the step has been killed.
  local name=$1 log=${STEP_LOGS[$1]} wall=0 cpu=0 status=137 began=$SECONDS shown=$SECONDS last
  if [ "$log" != "$STEP_LOG" ] && step_runs "$name"; then say "        waiting for: $name"; fi
  while step_runs "$name"; do
    sleep 0.2
    if ((SECONDS - shown >= 10)); then
      shown=$SECONDS
      # The latest line that isn't part of a compiler message.
      last=$(tail -c 20000 "$log" | tr '\r' '\n' | grep -vE '^ *($|\||[0-9]+ +\||=|-->|\.\.\.|warning|help|note)' |
        tail -n 1 | cut -c1-90) || true
      printf '          ... %ds  %s\n' $((SECONDS - began)) "$last"
    fi
  done
  if [ -e "$log.end" ]; then
    read -r wall cpu status _ < "$log.end"
    rm "$log.end"
  fi
  STEP_PIDS[$name]='' STEP_LOG=$log wall=${wall%.*}
  STEP_TIMES+=("$(printf '%5d s %5d s  %s' "$wall" "${cpu%.*}" "$name")")
  if ((status != 0)); then
    printf '\nFAILED after %ds: %s (exit status %d). End of %s:\n\n' "$wall" "$name" $status "$log" >&2
    { grep -nE '^(error|FAILED|failures:|test .* FAILED| +(FAIL|TIMEOUT|SIG[A-Z]+) \[)' "$log" | head -n 10 || true
      # A failed test may print hundreds of lines of logs after its message.
      grep -A 3 -m 5 ' panicked at ' "$log" || true
      tail -n 40 "$log"; } | cut -c1-600 | sed 's/^/    /' >&2
  elif ((wall >= 10)); then
    printf '          done in %ds: %s\n' "$wall" "$name"
  fi
  return $status
}

# For the EXIT trap of scripts with steps: kills the running steps.
stop_step() {
  local name
  for name in "${!STEP_PIDS[@]}"; do
    if [ -n "${STEP_PIDS[$name]}" ] && step_runs "$name"; then kill -TERM -- "-${STEP_PIDS[$name]}" 2> /dev/null || true; fi
  done
}

# start_log KIND: creates an empty directory for the logs of this run.
start_log() {
  LOG_DIR=$CHECKOUT_CACHE/log/$1
  rm -rf "$LOG_DIR"
  mkdir -p "$LOG_DIR"
}

# Variables with which Cargo builds a release without optimisation, for tests of the procedure.
UNOPTIMIZED=(CARGO_PROFILE_{RELEASE,DIST}_OPT_LEVEL=0 CARGO_PROFILE_DIST_LTO=false PGO=0)

host_triple() { rustc -vV | sed -n 's/^host: //p'; }

# The linker is named without its path, so that checkouts can share compiled libraries.
export PATH=$ROOT/hack/bin:$PATH "CARGO_TARGET_${HOSTTYPE^^}_UNKNOWN_LINUX_GNU_LINKER=raftery-linker"
export RUSTC_WORKSPACE_WRAPPER=${RUSTC_WORKSPACE_WRAPPER:-raftery-rustc}
# With huge pages, the allocator of rustc causes fewer page faults.
if [ -d /sys/kernel/mm/transparent_hugepage ]; then export MALLOC_CONF=${MALLOC_CONF:-thp:always,metadata_thp:always}; fi

# static_twin PROGRAM: prints the path of what hack/bin/raftery-linker has linked beside a program in Cargo's directory.
static_twin() {
  local name=${1##*/} log
  for log in "${1%/*}"/build/raftery*/*/out/"${name//-/_}".static.log; do
    cmp --silent "$1" "${log%.static.log}" || continue
    if [ -e "${log%.log}" ]; then say "${log%.log}" && return; fi
    tail -n 5 "$log" | cut -c1-200 >&2
    # Then Cargo links it again the next time.
    rm "${log%.static.log}"
  done
  die "cannot link $name statically, as images and releases need it. Install static glibc (Fedora, RHEL: glibc-static)"
}
