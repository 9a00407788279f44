# shellcheck shell=bash
# Sourced by the tests in the guest.
grep -q systemd.run=/mnt/tests/machines /proc/cmdline || {
  echo "error: this script changes the system; run it in a guest with tests/machines/guest.sh or guest-memory.sh" >&2
  exit 2
}

# check CLAIM COMMAND...: ends the test unless the command succeeds.
check() {
  "${@:2}" || { echo "FAILED: $1"; exit 1; }
  echo "ok: $1"
}

# soon COMMAND...: repeats a command until it succeeds, for three minutes at most.
soon() {
  local deadline=$((SECONDS + 180))
  until "$@" 2> /dev/null; do
    ((SECONDS < deadline)) || return 1
    sleep 2
  done
}

not() { ! "$@"; }
prints() { [[ $("${@:2}") == *"$1"* ]]; } # text command...

# The test defines `request PATH CURL_OPTION...`.
put() { prints '"revision"' request v3/kv/put --data '{"key": "a2V5", "value": "dmFsdWU="}'; }
has_value() { prints '"dmFsdWU="' request v3/kv/range --data '{"key": "a2V5"}'; }

# The test defines `log`.
has_budget_for_512_mib() { prints '"container_limit_mib":512,"sum_mib":416}' log; }
