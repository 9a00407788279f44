#!/bin/bash
# timed.sh TEST-BINARY ARGUMENT...: nextest starts each test through this script, which appends the test's times to the
# file RAFTERY_TIMES if that is set. hack/lib.sh sources it for the times of steps.

# record_times NAME STATUS BEGAN: appends the wall seconds since the EPOCHREALTIME BEGAN, the CPU seconds of all
# processes that this shell has waited for, the exit status and the name. Daemons and pods are not counted.
record_times() {
  local stat wall cpu
  read -r stat < "/proc/$BASHPID/stat"
  read -ra stat <<< "${stat##*) }"
  # Both are in hundredths of a second.
  wall=$(((${EPOCHREALTIME//[^0-9]/} - ${3//[^0-9]/}) / 10000)) cpu=$((stat[13] + stat[14]))
  printf '%d.%02d\t%d.%02d\t%d\t%s\n' $((wall / 100)) $((wall % 100)) $((cpu / 100)) $((cpu % 100)) "$2" "$1" >> "$RAFTERY_TIMES"
}

if [ "${BASH_SOURCE[0]}" = "$0" ]; then
  [ -n "${RAFTERY_TIMES:-}" ] || exec "$@"
  # nextest sends signals to the whole process group. The test gets them directly, and this script outlives it.
  trap : HUP INT QUIT TERM
  began=$EPOCHREALTIME
  "$@"
  status=$?
  record_times "$NEXTEST_BINARY_ID $NEXTEST_TEST_NAME" $status "$began"
  # If a signal has killed the test, nextest must see that signal.
  if ((status > 128 && status < 160)); then
    ulimit -c 0
    exec sh -c "kill -$((status - 128)) \$\$; exit $status"
  fi
  exit $status
fi
