#!/bin/bash
# idle.sh COMMAND...: runs a command with the CPU time that other processes leave unused. The command must have no
# timeouts, because it may get almost no CPU time for minutes.
set -uo pipefail
# With autogroups, Linux shares the CPU equally among sessions, and `nice` only counts within a session. So the command
# gets its own session with a low priority.
# shellcheck disable=SC2016 # The inner shell expands the variable.
setsid bash -c 'echo 19 2> /dev/null > /proc/self/autogroup; exec nice -n 19 "$@"' idle "$@" &
session=$!
# Signals for the caller's process group don't reach another session.
trap 'kill -TERM -- "-$session"; exit 143' HUP INT TERM
wait $session
