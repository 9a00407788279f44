#!/bin/bash
# The only job of the guest that ../guest-lib.sh boots. /mnt has the checkout, and /mnt/bin the programs.
set -euo pipefail
exec > /dev/console 2>&1
export HOME=/root
echo "Linux $(uname -r), $(systemctl --version | sed -n 1p)"
result="all checks in the guest have passed"
for test in ${GUEST_TESTS//,/ }; do "/mnt/tests/machines/guest/$test.sh" || result="$test.sh has failed"; done
echo "$result"
