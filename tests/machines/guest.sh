#!/bin/bash
# guest.sh [NODE]: tests the systemd unit and a kubelet in the guest of guest-lib.sh.
# NODE is a static raftery-node to test instead of this checkout's.
set -euo pipefail
# shellcheck source=tests/machines/guest-lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/guest-lib.sh"

[ -x "$RAFTERY_TOOLS/kubelet" ] || die "kubelet is missing; run hack/tools/build.sh"
prepare_guest "${1:-}"
"$ROOT/hack/image.sh" pause > /dev/null
add_program "$RAFTERY_TOOLS/kubelet" kubelet
add_program "$IMAGES_DIR/pause.tar" pause.tar
# With -icount, the guest's clock counts instructions, so that nothing in it times out on a busy host.
run_guest unit,kubelet -m 2G -icount shift=1
