#!/bin/bash
# guest-memory.sh [NODE]: runs the long forms of shares::stalled_clients in the guest of guest-lib.sh, whose cgroup v2
# charges socket buffers to a member. NODE is a static raftery-node to test instead of this checkout's.
#
#   ONLY=TEXT           runs only the tests whose names begin with TEXT, after the name of the module. Without it,
#                       the test with three members is left out, because it would double the time
#   PROCESS_TESTS=FILE  uses this binary of the process tests, instead of building it
set -euo pipefail
# shellcheck source=tests/machines/guest-lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/guest-lib.sh"

build_tests() {
  cd "$ROOT"
  own_target
  provide protoc >&2
  cargo test --locked --workspace --test processes --no-run --message-format json-render-diagnostics |
    sed -nE 's|.*"executable":"([^"]*/processes-[0-9a-f]+)".*|\1|p'
}

tests=${PROCESS_TESTS:-$(build_tests)}
prepare_guest "${1:-}"
add_program "$tests" processes
# Page table isolation makes each emulated system call slow.
kernel_options+=(mitigations=off "systemd.setenv=ONLY=${ONLY:-}")
# By the host's clock, a loaded member is so slow that it takes its threads for hung, and closes all connections.
run_guest memory -m 3G -icount shift=0
