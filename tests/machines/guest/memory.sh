#!/bin/bash
# Runs the long forms of shares::stalled_clients, with members in cgroup v2. ../guest-memory.sh explains ONLY.
set -euo pipefail
# shellcheck source=tests/machines/guest/checks.sh
. "$(dirname "${BASH_SOURCE[0]}")/checks.sh"
# /tmp is in memory, and would be charged to the members.
export TMPDIR=/mnt/tmp RAFTERY_NODE=/mnt/bin/raftery-node RAFTERY_SOAK=1
mkdir "$TMPDIR"

check "the memory controller is that of cgroup v2" grep -qw memory /sys/fs/cgroup/cgroup.controllers
# BBR asks for larger send buffers than CUBIC.
modprobe tcp_bbr
# With the default for so small a machine, the clients' sockets would put all of TCP under memory pressure. The kernel
# would then keep the members' sockets small.
sysctl --quiet net.ipv4.tcp_congestion_control=bbr net.ipv4.tcp_mem='400000 450000 500000'

tests=(/mnt/bin/processes --include-ignored "shares::stalled_clients::${ONLY:-}")
[ -n "${ONLY:-}" ] || tests+=(--skip raised_limits_admit)
check "tests are selected" prints ': test' "${tests[@]}" --list
check "the tests pass" "${tests[@]}" --test-threads=1 --nocapture --color=never
